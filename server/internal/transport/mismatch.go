package transport

import (
	"fmt"
	"sync"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A Mismatch describes the configuration on which f+1 peers agree against this replica.
type Mismatch struct {
	Digest crypto.Digest

	// The last of those peers reports these fields, so they are only good for advice.
	Differing []string // Differing lists the values that differ.
	Epoch     uint64   // Epoch is the one with which the peer's data began.
}

// mismatch tracks the peers that report a configuration different from this replica's. A single such peer may be
// faulty, but if f+1 report the same configuration, at least one of them is correct.
type mismatch struct {
	tell func(Mismatch)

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

// differs records that a peer has another configuration, and calls tell if need peers now have it.
func (m *mismatch) differs(from message.ReplicaID, theirs Mismatch, need int) {
	m.mu.Lock()
	m.digests[from] = theirs.Digest
	agreeing := 0
	for _, other := range m.digests {
		if other == theirs.Digest {
			agreeing++
		}
	}

	mustTell := agreeing >= need && !m.told && m.tell != nil
	if mustTell {
		m.told = true
	}
	m.mu.Unlock()

	if mustTell {
		m.tell(theirs)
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
