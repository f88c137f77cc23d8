// Package describe formats the messages between replicas for tests and traces.
package describe

import (
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/server/message"
)

// Message describes a message in one short line with a stable format.
func Message(m message.Message) string {
	switch m := m.(type) {
	case *message.PrePrepare:
		if m.Batch == nil {
			return fmt.Sprintf("pre-prepare v%d invalid", m.View)
		}
		return fmt.Sprintf("pre-prepare v%d n%d %s count=%d", m.View, m.Batch.Header.N, m.Batch.Digest, m.Batch.Header.Count)
	case *message.Prepare:
		return fmt.Sprintf("prepare v%d n%d %s", m.View, m.N, m.Digest)
	case *message.Commit:
		return fmt.Sprintf("commit v%d n%d %s", m.View, m.N, m.Digest)
	case *message.Checkpoint:
		return fmt.Sprintf("checkpoint n%d %s by=%d", m.N, m.Digest, m.Replica)
	case *message.StableCertificate:
		return fmt.Sprintf("certificate n%d votes=%d", m.Certificate.N(), len(m.Certificate.Votes))
	case *message.Status:
		line := fmt.Sprintf("status v%d %s h=%d exec=%d committed=%d body=%b prepared=%b committed+=%b seen=%t want=%t",
			m.View, m.Status, m.H, m.LastExecuted, m.LastCommitted, m.HasBody, m.Prepared, m.Committed, m.SeenYou, m.WantStatus)
		if m.Probe {
			line += " probe=true"
		}
		return line
	case *message.Relay:
		return fmt.Sprintf("relay %s#%d count=%d watch=%t answer=%t",
			m.Group.Client, m.Group.FirstNumber(), m.Group.Count, m.Watch, m.Answer)
	case *message.FetchBody:
		return fmt.Sprintf("fetch-body %v", m.Digests)
	case *message.Body:
		return fmt.Sprintf("body n%d %s", m.Batch.Header.N, m.Batch.Digest)
	case *message.FetchCommitted:
		return fmt.Sprintf("fetch-committed %d..%d", m.From, m.To)
	case *message.Committed:
		var b strings.Builder
		for _, e := range m.Entries {
			fmt.Fprintf(&b, " %d:%s", e.N, e.Digest)
		}
		return "committed" + b.String()
	case *message.FetchCertificate:
		return "fetch-certificate"
	case *message.ViewChange:
		return fmt.Sprintf("view-change v%d by=%d h=%d P=%d Q=%d", m.NewView, m.Replica, m.H, len(m.P), len(m.Q))
	case *message.NewView:
		return fmt.Sprintf("new-view v%d %s of=%d", m.View, m.DecisionDigest, len(m.ViewChanges))
	case *message.FetchViewChange:
		return fmt.Sprintf("fetch-view-change v%d by=%d %s", m.View, m.Ref.Replica, m.Ref.Digest)
	case *message.Pace:
		return fmt.Sprintf("pace v%d ask=%t echo=%t proposed=%d reach=%d trial=%d padding=%d slow=%t",
			m.View, m.Ask != 0, m.Echo != 0, m.Proposed, m.Reach, m.Trial, len(m.Padding), m.Slow)
	default:
		return fmt.Sprintf("%T", m)
	}
}
