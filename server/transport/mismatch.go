package transport

import (
	"fmt"
	"sync"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/server/message"
)

// mismatch tracks the peers that report a configuration different from this replica's. A single such peer may be
// faulty, but if f+1 report the same configuration, at least one of them is correct.
type mismatch struct {
	tell func(crypto.Digest, []string)

	mu      sync.Mutex
	digests map[message.ReplicaID]crypto.Digest // the latest digest of each peer that disagrees
	// told is set once tell has been called, which happens at most once.
	told bool
}

// agrees records that a peer has this replica's configuration.
func (m *mismatch) agrees(from message.ReplicaID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.digests, from)
}

// differs records that a peer has the configuration d, and calls tell if need peers now have it.
func (m *mismatch) differs(from message.ReplicaID, d crypto.Digest, differing []string, need int) {
	m.mu.Lock()
	m.digests[from] = d
	agreeing := 0
	for _, other := range m.digests {
		if other == d {
			agreeing++
		}
	}

	mustTell := agreeing >= need && !m.told && m.tell != nil
	if mustTell {
		m.told = true
	}
	m.mu.Unlock()

	if mustTell {
		m.tell(d, differing)
	}
}

// differences lists the values in which two configurations differ.
func differences(ours []config.Value, theirs []*pbftv1.ConfigValue) (out []string) {
	unmatched := make(map[string]string, len(theirs))
	for _, v := range theirs {
		unmatched[v.GetName()] = v.GetValue()
	}

	// The peer's text is not trusted, so it is quoted and shortened.
	for _, v := range ours {
		other, ok := unmatched[v.Name]
		delete(unmatched, v.Name)
		switch {
		case !ok:
			out = append(out, fmt.Sprintf("%s is %s here and unknown there", v.Name, v.Value))
		case other != v.Value:
			out = append(out, fmt.Sprintf("%s is %s here and %.40q there", v.Name, v.Value, other))
		}
	}

	for _, v := range theirs {
		if _, ok := unmatched[v.GetName()]; ok {
			out = append(out, fmt.Sprintf("%.40q is unknown here and %.40q there", v.GetName(), v.GetValue()))
		}
	}

	if len(out) > maxNamed {
		out = append(out[:maxNamed], "…")
	}
	return out
}
