package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/transport/tcp"
)

// certificateWarning is how long before its end a certificate is a problem. For a node, it is at most a third
// of the lifetime, because a short-lived certificate would otherwise always be one.
const certificateWarning = 30 * 24 * time.Hour

const (
	renewCertificate = "renew the certificate with parley certs -renew, and copy the files to the node"
	replaceAuthority = "replace the authority"
)

// Certificate returns the problems of the certificate of a node. now is from the clock of its machine.
func Certificate(c tcp.CertificateStatus, now time.Time) (problems []Problem) {
	if c.ReloadError != nil {
		p := Problem{Kind: CertificateUnreadable, Text: "this node cannot load its certificate files", Advice: "correct them before it restarts", MustStay: true}
		problems = append(problems, p.withError(c.ReloadError))
	}
	switch {
	case c.Problem != nil:
		return append(problems, Problem{
			Kind: CertificateInvalid, Text: c.Problem.Error() + ", so new connections fail", Advice: certificateAdvice(c, now),
			Details: "the clock of this node shows " + adminapi.Date(now), MustStay: true, cutsOff: true,
			followsOffset: func(offset time.Duration) bool {
				return !c.WrongName && !isWithinDates(c, now) && isWithinDates(c, now.Add(-offset))
			},
		})
	case isBefore(c.AuthorityNotAfter, now.Add(certificateWarning)):
		return append(problems, expiringCertificate("the authority", c.AuthorityNotAfter, now, replaceAuthority))
	case isBefore(c.NotAfter, now.Add(min(certificateWarning, c.NotAfter.Sub(c.NotBefore)/3))):
		return append(problems, expiringCertificate("this node", c.NotAfter, now, renewCertificate))
	}
	return problems
}

// isBefore is false for a time that is unknown.
func isBefore(t, limit time.Time) bool { return !t.IsZero() && t.Before(limit) }

// isWithinDates reports whether the certificate has begun at t, and neither it nor its authority has ended.
func isWithinDates(c tcp.CertificateStatus, t time.Time) bool {
	return !t.Before(c.NotBefore) && !isBefore(c.NotAfter, t) && !isBefore(c.AuthorityNotAfter, t)
}

func certificateAdvice(c tcp.CertificateStatus, now time.Time) string {
	// A node that cannot connect has no other clock to compare with.
	checkClock := "if it is not " + adminapi.Date(now) + " now, correct the clock of this node, and otherwise "
	switch {
	case c.WrongName:
		return "give the node its own files"
	case now.Before(c.NotBefore):
		return "check the clock of this node"
	case isBefore(c.AuthorityNotAfter, now):
		return checkClock + replaceAuthority
	case isBefore(c.NotAfter, now):
		return checkClock + renewCertificate
	}
	return "give the node a certificate from the authority of the cluster"
}

func expiringCertificate(whose string, end, now time.Time, advice string) Problem {
	text := fmt.Sprintf("the certificate of %s ends in %s, on %s", whose, adminapi.Age(end.Sub(now)), adminapi.Date(end))
	return Problem{Kind: CertificateExpiring, Text: text, Advice: advice}
}

// Connections returns the problems of peers that this node refuses, or that refuse it. A peer that is only
// down is no problem here, because the transport does not know which peers are needed.
func Connections(self string, s tcp.Stats) []Problem {
	var untrusted, refusing, denied []tcp.PeerStats
	for _, peer := range s.Peers {
		switch {
		case peer.Name == self: // Certificate reports that
		case peer.Untrusted:
			untrusted = append(untrusted, peer)
		case peer.RefusedByPeer:
			refusing = append(refusing, peer)
		case peer.RecentlyDenied && peer.Up:
			denied = append(denied, peer)
		}
	}
	return slices.Concat(
		foreignNodes(self, s),
		refusal(untrusted, "this node refuses the certificate of ", "compare the authorities, the certificates and the clocks of both sides"),
		refusal(refusing, "the connections of this node are refused by ", "compare the certificates, the names and the clocks of both sides"),
		refusal(denied, "because of Config.Allow or a client's certificate, this node refuses calls or messages of ",
			"correct Allow, restart the sender with the certificate of a node, or stop the sender"),
	)
}

// foreignNodes returns one problem for all nodes of other clusters. Their addresses tell them from
// members that have the same names.
func foreignNodes(self string, s tcp.Stats) []Problem {
	if len(s.Foreign) == 0 {
		return nil
	}
	var names, details []string
	for _, node := range s.Foreign {
		names = append(names, node.Name)
		details = append(details, fmt.Sprintf("%s at %s belongs to the cluster %q", adminapi.Name(node.Name), node.Address, node.Cluster))
	}
	connected := slices.ContainsFunc(s.Peers, func(peer tcp.PeerStats) bool { return peer.Up && peer.Name != self })
	needed := slices.ContainsFunc(s.Peers, func(peer tcp.PeerStats) bool { return peer.DialError != "" && slices.Contains(names, peer.Name) })
	p := otherClusterName(names)
	p.Details = strings.Join(details, "\n")
	p.cutsOff = needed && !connected
	return []Problem{p}
}

// refusal returns one problem for all peers, so that it can explain why several members do not answer.
// Their names follow the text.
func refusal(peers []tcp.PeerStats, text, advice string) []Problem {
	if len(peers) == 0 {
		return nil
	}
	var names, details []string
	for _, peer := range peers {
		names = append(names, peer.Name)
		if peer.DialError != "" {
			details = append(details, adminapi.Name(peer.Name)+": "+peer.DialError)
		}
	}
	return []Problem{{Kind: HandshakeRefused, Nodes: names, Text: text + adminapi.Names(names), Advice: advice, Details: strings.Join(details, "\n")}}
}
