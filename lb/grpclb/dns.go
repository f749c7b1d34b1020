package grpclb

import (
	"sync"

	"google.golang.org/grpc/balancer/endpointsharding"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/resolver"
)

// dnsServers decides which servers stay while DNS lists none. gRPC's DNS resolver returns an empty list for
// "no such host" and for a refused query, so that list does not prove that the servers are gone.
//
// An open connection cannot lead to another program, but a new one to the same address can. So an unlisted
// server stays only until it fails. The methods are safe for concurrent use.
type dnsServers struct {
	mu        sync.Mutex
	byAddress map[string]dnsServer // guarded by mu
}

type dnsServer struct {
	endpoint   resolver.Endpoint
	isReady    bool
	isUnlisted bool // in the latest answer of DNS
	hasFailed  bool // since DNS has last listed the server while it was ready
}

// afterLookup notes an answer of DNS, and returns the servers to connect to.
func (d *dnsServers) afterLookup(listed []resolver.Endpoint) []resolver.Endpoint {
	isListed := map[string]bool{}
	for _, endpoint := range listed {
		for _, address := range endpoint.Addresses {
			isListed[address.Addr] = true
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	var working []resolver.Endpoint
	for address, s := range d.byAddress {
		s.isUnlisted = !isListed[address]
		// A cache can still list a server that has ended, so an answer does not vouch for a later connection.
		if s.isReady && !s.isUnlisted {
			s.hasFailed = false
		}
		if s.isReady && !s.hasFailed {
			working = append(working, s.endpoint)
		}
		d.byAddress[address] = s
	}
	if len(listed) == 0 {
		return working
	}
	return listed
}

// afterChange notes the states of all servers, and returns those that may get calls. gRPC dials
// an unlisted server that has failed until the next lookup, which can be two minutes later.
func (d *dnsServers) afterChange(children []endpointsharding.ChildState) (usable []endpointsharding.ChildState) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.byAddress
	d.byAddress = make(map[string]dnsServer, len(children))
	for _, child := range children {
		address, state := child.Endpoint.Addresses[0].Addr, child.State.ConnectivityState
		s := before[address]
		if state == connectivity.TransientFailure || s.isReady && state != connectivity.Ready {
			s.hasFailed = true
		}
		s.endpoint, s.isReady = child.Endpoint, state == connectivity.Ready
		d.byAddress[address] = s
		if !s.isUnlisted || !s.hasFailed {
			usable = append(usable, child)
		}
	}
	return usable
}
