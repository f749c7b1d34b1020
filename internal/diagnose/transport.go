package diagnose

import (
	"fmt"
	"time"

	"github.com/parley-go/parley/internal/adminapi"
	"github.com/parley-go/parley/transport/tcp"
)

// certificateWarning is how long before its end a certificate is a problem.
const certificateWarning = 30 * 24 * time.Hour

const (
	renewCertificate = "renew it with parley certs -renew, and copy the files to the node"
	replaceAuthority = "replace the authority"
)

// Certificate returns the problems of the certificate of a node. now is from the clock of its machine.
func Certificate(c tcp.CertificateStatus, now time.Time) (problems []Problem) {
	if c.ReloadError != nil {
		p := Problem{Kind: CertificateUnreadable, Text: "this node cannot load its certificate files", Advice: "correct them before it restarts", MustStay: true}
		problems = append(problems, p.withError(c.ReloadError))
	}
	switch soon := now.Add(certificateWarning); {
	case c.Problem != nil:
		return append(problems, Problem{
			Kind: CertificateInvalid, Text: c.Problem.Error() + ", so new connections fail", Advice: certificateAdvice(c, now),
			Details: "the clock of this node shows " + adminapi.Date(now), MustStay: true, cutsOff: true,
		})
	case isBefore(c.AuthorityNotAfter, soon):
		return append(problems, expiringCertificate("the authority", c.AuthorityNotAfter, now, replaceAuthority))
	case isBefore(c.NotAfter, soon):
		return append(problems, expiringCertificate("this node", c.NotAfter, now, renewCertificate))
	}
	return problems
}

// isBefore is false for a time that is unknown.
func isBefore(t, limit time.Time) bool { return !t.IsZero() && t.Before(limit) }

func certificateAdvice(c tcp.CertificateStatus, now time.Time) string {
	switch {
	case c.WrongName:
		return "give the node its own files"
	case now.Before(c.NotBefore):
		return "check the clock of this node"
	case isBefore(c.AuthorityNotAfter, now):
		return replaceAuthority
	case isBefore(c.NotAfter, now):
		return renewCertificate
	}
	return "give the node a certificate from the authority of the cluster"
}

func expiringCertificate(whose string, end, now time.Time, advice string) Problem {
	text := fmt.Sprintf("the certificate of %s ends in %s, on %s", whose, adminapi.Age(end.Sub(now)), adminapi.Date(end))
	return Problem{Kind: CertificateExpiring, Text: text, Advice: advice}
}

// Connections returns the problems of the handshakes with peers. A peer that is only down is no problem
// here, because the transport does not know which peers are needed.
func Connections(self string, s tcp.Stats) (problems []Problem) {
	for _, peer := range s.Peers {
		p, name := Problem{Kind: HandshakeRefused, Nodes: []string{peer.Name}, Details: peer.DialError}, adminapi.Name(peer.Name)
		switch {
		case peer.Name == self: // Certificate reports that
			continue
		case peer.Untrusted:
			p.Text, p.Advice = "this node refuses the certificate of "+name, "see the status of "+name+", and compare the clocks"
		case peer.RefusedByPeer:
			p.Text, p.Advice = name+" refuses the connections of this node", "compare their certificates, names and clocks"
		default:
			continue
		}
		problems = append(problems, p)
	}
	return problems
}
