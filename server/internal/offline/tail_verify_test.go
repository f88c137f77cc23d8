package offline

import (
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// In these tests, a host borrows a copy from epoch 1, which has begun with a change of keys after this batch.
const lastWithOldKeys = 128

// changeKeys returns the proof that c has ended its first epoch, and begun one with the keys of next.
func (c *consortium) changeKeys(next *consortium) *message.EpochStart {
	first := message.Incarnation{Number: message.FirstIncarnation}
	start := &message.EpochStart{
		Epoch: message.Epoch{
			Number: 1, Boundary: lastWithOldKeys, Config: next.Digest(), Settings: config.EncodeValues(next.Shared()),
			Replicas: []message.Incarnation{first, first, first, first},
		},
		File: config.EncodeValues(c.Shared()),
	}

	start.State = message.State{
		N: lastWithOldKeys, ConfigDigest: c.Digest(),
		NextConfigDigest: start.Epoch.ConfigDigest(c.ClusterID, crypto.Digest{}),
	}
	start.Certificate = *c.certify(&start.State)
	return start
}

// believedCommits returns the batch up to which a host of c believes the commits in a copy. The copy has the settings
// in lent and the proof start, and its log begins at a state with a certificate.
func (c *consortium) believedCommits(
	t *testing.T, lent *consortium, start *message.EpochStart, state *message.State, stable *message.Certificate,
) uint64 {
	t.Helper()
	f := &finisher{
		o:     &Sealing{SealOptions: SealOptions{Dir: t.TempDir(), Borrowed: true, Current: c.Config}},
		old:   &storage.Inspection{Config: lent.Config, Cluster: lent.ClusterID},
		start: start,
	}
	if err := f.checkCertified(state, stable, start); err != nil {
		t.Fatal(err)
	}

	core := setup.Core(lent.Config, 0)
	core.Epoch = start.Number()
	log, err := newLogReader(core, consensus.Restored{N: state.N})
	if err != nil {
		t.Fatal(err)
	}

	tail := &Tail{Epoch: start.Number(), Committed: state.N + 2}
	p, err := f.verifyTail(log, tail, stable)
	if err != nil {
		t.Fatal(err)
	}
	return tail.believed(p).Committed
}

// The retired key is one of the three that have signed the change, so the current file knows only two of them. A host
// that has fetched its state has no digests to compare, and would take every unproven commit for a loss.
func TestACurrentFileBelievesTheCertificatesAfterAChangeOfKeys(t *testing.T) {
	old := newConsortium(t, "abcd")
	current := newConsortium(t, "Abcd")
	start := old.changeKeys(current)

	if got := current.believedCommits(t, old, start, &start.State, &start.Certificate); got != start.State.N {
		t.Errorf("at the beginning of the epoch, the host believes the commits up to %d, want %d", got, start.State.N)
	}

	later := &message.State{Epoch: 1, N: 2 * lastWithOldKeys}
	if got := current.believedCommits(t, old, start, later, current.certify(later)); got != later.N {
		t.Errorf("at a later checkpoint, the host believes the commits up to %d, want %d", got, later.N)
	}
}

// The votes of an abandoned seal are a genuine certificate for epoch 1, but prove no commit. They would pass for a
// checkpoint if the lender could invent an epoch 1 that has begun before them.
func TestOneMemberCannotInventTheEpochOfACertificate(t *testing.T) {
	own := newConsortium(t, "abcd")
	invented := newConsortium(t, "axyz")
	abandoned := &message.State{Epoch: 1, N: 2 * lastWithOldKeys}

	if got := own.believedCommits(t, invented, invented.changeKeys(own), abandoned, own.certify(abandoned)); got != 0 {
		t.Errorf("the host believes the commits up to %d in an invented epoch", got)
	}
}

// Two members suffice to vouch for the beginning of an epoch, but not for keys that the host does not know.
func TestFPlusOneSignersIntroduceNoKeys(t *testing.T) {
	own := newConsortium(t, "abcd")
	invented := newConsortium(t, "abxy")
	next := newConsortium(t, "abxz")
	state := &message.State{Epoch: 1, N: 2 * lastWithOldKeys}

	if got := own.believedCommits(t, invented, invented.changeKeys(next), state, next.certify(state)); got != 0 {
		t.Errorf("the host believes the commits up to %d under unknown keys", got)
	}
}
