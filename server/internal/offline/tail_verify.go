package offline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// A replica trusts its own log, so reading one verifies no signatures. But a lender can write any commit, view or epoch
// into its copy, in order to make a borrower's batches look superseded. This file finds out which of them are proven.

// A proof says how much of a copy's tail rests on signatures that the host has verified.
type proof struct {
	epoch     bool   // epoch is set if the epoch follows from the host's own configuration.
	certified uint64 // certified is the last batch that a certificate of that epoch covers.
	view      bool   // view is set if a quorum has begun the view, and the log has all that it selected.
}

// believed returns t with only the commits and the view that are proven. It still lists all batches.
func (t *Tail) believed(p proof) *Tail {
	believed := &Tail{Epoch: t.Epoch, Committed: min(t.Committed, p.certified), Batches: t.Batches}
	if p.view {
		believed.View = t.View
	}
	return believed
}

// verifyTail returns what the log in a copy proves. tail is its whole tail, and stable its last certificate.
func (f *finisher) verifyTail(log *logReader, tail *Tail, stable *message.Certificate) (proof, error) {
	start := f.start
	verifier := epochVerifier(cmp.Or(f.o.Current, f.o.Config), f.o.Dir, start)
	if verifier == nil || verifier.Epoch != log.Position().Epoch {
		return proof{}, nil
	}

	// The votes of an abandoned seal can be a certificate with this epoch's number, but only below its beginning.
	p := proof{epoch: true}
	stale := start != nil && stable.N() < start.State.N
	if !f.proven || f.provenUpTo != stable.N() || stale || verifier.Certificate(stable) != nil {
		return p, nil
	}
	p.certified = stable.N()

	var err error
	if p.view, err = log.verifyView(verifier, tail); err != nil {
		return p, f.refuseCopy(err)
	}
	return p, nil
}

// epochVerifier returns the verifier of the epoch that start begins, or of the first epoch of own if start is nil. It
// returns nil unless the keys in own and the proofs in dir lead to that epoch.
func epochVerifier(own *config.Config, dir string, start *message.EpochStart) *message.Verifier {
	params := new(setup.Params(own))
	if start == nil {
		return message.NewVerifier(params)
	}

	proofs, _ := storage.ReadProofs(dir) // Without them, only the keys in the configuration count.
	chain, _ := epochproof.ReadChain(new(crypto.NewReader(proofs)))
	chain = append(chain.Until(start.Number()-1), start)
	anchor := epochproof.NewAnchor(params)
	_, accepted := anchor.Follow(chain)

	// A file from after a change of keys may list less than a quorum of that change's signers. If the epoch has exactly
	// the file's keys, f+1 signers suffice, as they do for the state: one is correct, and no further key is trusted.
	if accepted.Latest() != start && !epochproof.Vouched(anchor, start) {
		return nil
	}

	verifier, _ := message.NewVerifier(params).EpochStart(start) // The anchor has vouched for unknown signers.
	return verifier
}

// verifyView reports whether the log proves its view. It is an error if the record of that view is forged.
func (l *logReader) verifyView(verifier *message.Verifier, tail *Tail) (bool, error) {
	// Without the votes, the window holds just what the view has selected.
	selection, err := consensus.NewRecovery(l.config, noSignature, consensus.Restored{N: l.saved})
	if err != nil {
		return false, err
	}

	at := l.Position()
	var began *consensus.Record
	for i := range l.signed {
		record := &l.signed[i]
		if err := selection.Take(record); err != nil {
			return false, err
		}
		if m, ok := record.Msg.(*message.NewView); ok && m.Epoch == at.Epoch && m.View == at.View {
			began = record
		}
	}
	if began == nil {
		return false, nil
	}
	if err := checkNewView(verifier, began); err != nil {
		return false, err
	}

	// The view says nothing about the batches below its checkpoint, and supersedes only those that it has not selected.
	beginsLater := slices.ContainsFunc(began.Set, func(m *message.ViewChange) bool { return m.H > at.LowWatermark })
	dropsOne := slices.ContainsFunc(selection.Window(), func(r consensus.Record) bool {
		return !tail.has(TailBatch{N: r.N, Digest: r.Digest})
	})
	return !beginsLater && !dropsOne, nil
}

// checkNewView verifies that a quorum has signed the view changes in the record of a new view. Reading the log has
// already checked that the view's selection follows from them.
func checkNewView(verifier *message.Verifier, record *consensus.Record) error {
	signers := map[message.ReplicaID]bool{}
	for _, m := range record.Set {
		if err := verifier.ViewChange(m); err != nil {
			return fmt.Errorf("view %d is forged: %w", record.View, err)
		}
		if m.NewView != record.View || signers[m.Replica] {
			return errors.New("its latest view has a view change twice, or one for another view")
		}
		signers[m.Replica] = true
	}

	if len(signers) < verifier.Quorum {
		return fmt.Errorf("view %d has %d view changes, but needs %d", record.View, len(signers), verifier.Quorum)
	}
	return nil
}
