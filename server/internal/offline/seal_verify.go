package offline

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/replay"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// This file verifies borrowed data as far as that is possible, and tells the operator what remains a matter of trust.

// runsBuiltin reports whether the application is a built-in one, which always replays a log to the same state. Any
// other may have changed, so that only the saved effects preserve its answers.
func (f *finisher) runsBuiltin() bool {
	return apps.IsBuiltin(f.o.StateMachine, f.old.Config.StateMachine)
}

// mayTrust reports whether the seal may take a copy's word for what it cannot verify. A caller without Live makes that
// choice by asking for a rollback.
func (f *finisher) mayTrust() bool { return !f.copied || f.o.Live == "" || f.o.AcceptLoss }

// loadEffects gives the application those saved effects that may take the place of batches. saved is the last batch in
// the saved state, and certified is the last one that a certificate covers.
func (f *finisher) loadEffects(app *replay.Recorder, saved, certified uint64) {
	effects, _ := f.old.ReadEffects() // If the file is damaged, the missing batches are executed again and compared.
	app.Load(effects, saved)
	all := len(app.Effects())

	// Borrowed effects could contain any write, so those above the certificate are used only if they may be needed. Under
	// the first rules, a certificate does not even cover their events. Replay must lead all hosts to the same state.
	rulesVersion, _ := f.engine.Versions()
	switch distrusted := f.o.Borrowed && (f.runsBuiltin() || !f.mayTrust()); {
	case distrusted && rulesVersion < rules.OutputsSince && !f.o.Replay:
		app.Load(nil, saved)
	case distrusted || f.o.Replay:
		app.Load(app.UpTo(certified), saved)
	}

	f.believesEffects = len(app.Effects()) > len(app.UpTo(certified))
	f.ignoresEffects = len(app.Effects()) < all
}

// adviseEffects returns the way around a batch that cannot be executed, if the copy has its effects.
func (f *finisher) adviseEffects() string {
	if !f.ignoresEffects || f.mayTrust() || f.runsBuiltin() || f.o.Replay {
		return ""
	}
	return "; use a server that has the application, or add --accept-loss to trust the effects that the copy has saved"
}

// checkLentBatch is like checkBatch, for the next batch of borrowed data.
func (f *finisher) checkLentBatch(x *consensus.Exec) error {
	if epoch := f.engine.Epoch(); x.Batch != nil && x.Batch.Header.Epoch != epoch {
		return fmt.Errorf("it was proposed in epoch %d, but the state before it is in epoch %d", x.Batch.Header.Epoch, epoch)
	}
	return checkBatch(f.old.Cluster, f.old.Config.Signed(), x.N, x.Batch)
}

// checkBatch returns an error unless a correct replica could have accepted a batch at number n. Reading the log has
// already checked the body against its digest.
func checkBatch(cluster crypto.ClusterID, signed bool, n uint64, batch *message.Batch) error {
	if batch == nil {
		return nil
	}
	if batch.Header.N != n {
		return fmt.Errorf("it was proposed as batch %d", batch.Header.N)
	}
	if !signed {
		return nil
	}

	for i := range batch.Groups {
		if err := message.CheckGroup(&batch.Groups[i], signed); err != nil {
			return err
		}
	}
	return request.VerifyGroups(cluster, batch.Groups)
}

// refuseCopy returns the error for borrowed data that no correct replica could have written.
func (f *finisher) refuseCopy(why error) error {
	return fmt.Errorf("%s cannot be genuine: %w. Tell the other organisations, leave out the vote of its supplier, "+
		"and use the data of another replica or a backup", f.o.Dir, why)
}

// checkCopiedSettings keeps a copy from switching the verification of signatures off.
func (f *finisher) checkCopiedSettings() error {
	own := f.o.Current
	if f.o.Borrowed && own != nil && own.Signed() && !f.old.Config.Signed() {
		return f.refuseCopy(errors.New("its clients need no signatures, although this host's configuration requires them"))
	}
	return nil
}

// checkCertified compares a state in borrowed data with the certificate for its batch, and notes whether that proves
// the state. start is the proof of the log's epoch, or nil.
func (f *finisher) checkCertified(state *message.State, c *message.Certificate, start *message.EpochStart) error {
	if !f.o.Borrowed || state == nil || state.N != c.N() {
		return nil
	}

	switch {
	case message.CheckpointDigest(f.old.Cluster, state) == c.Votes[0].Digest:
		f.proven = f.knowsSigners(c, start)
		f.provenUpTo = state.N
		if !f.proven {
			return f.checkSignatures(c, start)
		}
	case f.halted || f.o.Replay: // The certificate may belong to another history, or to a faulty application.
		f.proven = false
	default:
		return fmt.Errorf("the state after batch %d in %s is not the one that a quorum certified, so the data may have "+
			"been altered: use that of another replica. If the application has changed, or the cluster has two "+
			"histories, everybody adds --replay instead", state.N, f.o.Dir)
	}
	return nil
}

// checkSignatures refuses a certificate that is invalid even under the keys that the copy itself lists.
func (f *finisher) checkSignatures(c *message.Certificate, start *message.EpochStart) error {
	if err := verifyCertificate(f.old.Config, c, start); err != nil {
		return f.refuseCopy(err)
	}
	return nil
}

// checkFirstState is like checkCertified, for a directory that has not been started since it was sealed.
func (f *finisher) checkFirstState(state *message.State) error {
	if certificate, err := setup.FirstState(cmp.Or(f.o.Current, f.o.Config)); err == nil {
		return f.checkCertified(state, certificate, nil)
	}
	return nil // Without the votes of that seal, the state stays unproven.
}

// knowsSigners reports whether a correct replica has signed a certificate. The keys come from this host's own
// configuration and the proofs that follow from it, because the copy could list any.
func (f *finisher) knowsSigners(c *message.Certificate, start *message.EpochStart) bool {
	own := cmp.Or(f.o.Current, f.o.Config)
	if !own.Keyed() {
		return false
	}

	proofs, _ := storage.ReadProofs(f.o.Dir) // Without them, only the keys in the configuration count.
	chain, _ := epochproof.ReadChain(new(crypto.NewReader(proofs)))
	if start != nil && !chain.Has(start.Number()) {
		chain = append(chain.Until(start.Number()), start)
	}
	anchor, _ := epochproof.NewAnchor(new(setup.Params(own))).Follow(chain)

	signers := map[int]bool{}
	for _, vote := range c.Votes {
		i := int(vote.Replica)
		if i >= len(anchor.Keys) || anchor.Keys[i] == nil || vote.Digest != c.Votes[0].Digest {
			continue
		}

		signed := vote.AppendSigned(nil)
		if crypto.Verify(anchor.Keys[i], f.old.Cluster, crypto.TagCheckpoint, signed, vote.Signature[:]) == nil {
			signers[i] = true
		}
	}
	return len(signers) >= protocol.WeakQuorum(len(anchor.Voters))
}

// checkTrust refuses a copy whose state is unproven, although the cluster has the keys to prove it. Otherwise a lender
// could supply any state by leaving its certificate out. If the seal may go on, checkTrust says whom the operator
// trusts by voting for borrowed data, and with what.
func (f *finisher) checkTrust() error {
	if !f.o.Borrowed {
		return nil
	}

	// With Replay, the operators have set out to replace a certified state.
	if !f.proven && !f.mayTrust() && !f.o.Replay && cmp.Or(f.o.Current, f.o.Config).Keyed() {
		return fmt.Errorf("no certificate that this host can verify covers the state in %s, so it may have been altered. "+
			"If this host's configuration lacks the replicas' current keys, get the current file. Otherwise use the data "+
			"of another replica, or add --accept-loss to trust the supplier of this copy with the whole state", f.o.Dir)
	}

	var what string
	switch {
	case !f.proven:
		what = "the whole state, because no certificate that this host can verify covers it"
	case f.believesEffects:
		what = "the whole state, because the saved effects of its last batches cannot be verified; " +
			"to execute those batches again instead, everybody adds --replay"
	case !f.old.Config.Signed():
		what = fmt.Sprintf("all requests after batch %d, because clients have no keys", f.provenUpTo)
	default:
		what = fmt.Sprintf("the choice, the order and the times of the requests after batch %d; "+
			"their clients have signed them, and the state before them is verified", f.provenUpTo)
	}
	f.warn("you are trusting the supplier of replica %d's data with %s", f.old.Replica, what)
	return nil
}
