package tcp

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"
)

// reverify runs on a goroutine of its own, because the user's callbacks may be slow. It ends the
// connection when the node no longer trusts the certificate of the peer.
func (s *stream) reverify() {
	c, t := s.conn, s.conn.t
	peer := verifiedPeer{state: s.socket.tls.ConnectionState(), usage: x509.ExtKeyUsageClientAuth}
	info := &tls.ClientHelloInfo{ServerName: peer.state.ServerName}
	if c.dialled {
		peer.usage, info.ServerName = x509.ExtKeyUsageServerAuth, c.peer.name
	}
	ticker := time.NewTicker(t.config.KeepAlive)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-c.done:
			return
		}
		config, err := t.tls.current(info)
		if err != nil {
			continue // says nothing about the peer; new connections report it
		}
		err = peer.verify(config, s.socket.verifiedAt)
		if err == nil {
			err = s.socket.checkName(c.peer.name, t.config.VerifyName)
		}
		if err != nil {
			t.config.Logger.Warn("peer is no longer trusted", "node", t.name, "peer", c.peer.name, "error", err)
			c.fail(fmt.Errorf("the peer is no longer trusted: %w", err))
			return
		}
	}
}

// A verifiedPeer is the other side of a finished TLS handshake.
type verifiedPeer struct {
	state   tls.ConnectionState
	usage   x509.ExtKeyUsage
	trusted *x509.CertPool // the authorities that state.VerifiedChains lead to
}

// verify repeats the checks of a handshake. A chain that was valid at the time of the handshake
// will do, so that certificates that expire together do not stop a whole cluster at once.
func (p *verifiedPeer) verify(config *tls.Config, handshake time.Time) error {
	if trusted := authorities(config, p.usage); trusted != p.trusted {
		chains, err := verifyChain(p.state.PeerCertificates, config, p.usage, handshake)
		if err != nil {
			chains, err = verifyChain(p.state.PeerCertificates, config, p.usage, config.Time())
		}
		if err != nil {
			return err
		}
		p.state.VerifiedChains, p.trusted = chains, trusted
	}
	return callVerifyCallbacks(config, p.state)
}
