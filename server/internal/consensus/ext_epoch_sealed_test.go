package consensus

import (
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// The peers still report the batches from before a seal as committed. Those were executed under other settings, so
// executing them under the new ones would leave a false state and a false history.
func TestSection12_3_AnEmptyReplicaExecutesNoBatchFromBeforeASeal(t *testing.T) {
	for name, tt := range map[string]struct {
		sealedAt   uint64
		laterEpoch bool
	}{
		"without a seal":                   {},
		"without a seal, in a later epoch": {laterEpoch: true},
		"after a seal":                     {sealedAt: 8},
		"after a seal, in a later epoch":   {sealedAt: 8, laterEpoch: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, 4, 1, func(c *Config) { c.First = tt.sealedAt })
			old := l.batch(1, "a", 1)

			if tt.laterEpoch {
				l.do(Input{Kind: InEpochStart, Epoch: signedStart(1, 0, 0, 2, 3)})
			} else {
				l.hear(0, l.proof(8, crypto.Digest{5}))
			}

			report := &message.Committed{Entries: []message.NDigest{{N: 1, Digest: old.Digest}}}
			lines := slices.Concat(l.hear(2, report), l.hear(3, report), l.hear(2, &message.Body{Batch: old}))
			lines = append(lines, l.ticks(int(3*l.Replica.c.RetryFirst))...)

			if tt.sealedAt == 0 {
				l.want(lines, "execute n1")
				return
			}
			if all := strings.Join(lines, "\n"); strings.Contains(all, "execute n1") || !strings.Contains(all, "install n") {
				t.Errorf("the replica must fetch the state instead of executing batch 1, but did this:\n%s", all)
			}
		})
	}
}
