package offline

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/replica/apps"
	"github.com/pbft-go/pbft/internal/replica/setup"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/storage"
)

// This file verifies borrowed data as far as that is possible, and tells the operator what remains a matter of trust.

// runsBuiltin reports whether the application is a built-in one, which always replays a log to the same state. Any
// other may have changed, so that only the saved effects preserve its answers.
func (f *finisher) runsBuiltin() bool {
	builtin, err := apps.Builtin.Find(f.old.Config.StateMachine)
	return err == nil && reflect.TypeOf(builtin.New()) == reflect.TypeOf(f.o.StateMachine)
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
	if f.o.Borrowed && own != nil && own.Epoch <= f.old.Config.Epoch && own.Signed() && !f.old.Config.Signed() {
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
func (f *finisher) checkSignatures(c *message.Certificate, start *message.EpochStart) (err error) {
	verifier := message.NewVerifier(new(setup.Params(f.old.Config)))
	if start != nil {
		verifier, err = verifier.EpochStart(start)
	}
	if verifier != nil { // The keys may have changed more than once, so the proof's signers need not be known.
		err = verifier.Certificate(c)
	}
	if err != nil {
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

// reportTrust says whom the operator trusts by voting for borrowed data, and with what.
func (f *finisher) reportTrust() {
	if !f.o.Borrowed {
		return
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
	f.report.Warnings += fmt.Sprintf("warning: you are trusting the supplier of replica %d's data with %s\n",
		f.old.Replica, what)
}
