package offline

import (
	"fmt"
	"io"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// Whoever alters a data directory can recompute its checksums and digests, but not the signatures in it. This file
// compares the directory with those. They are verified with the keys that the directory itself lists.

// A certified is the certificate that a log has for the saved state.
type certified struct {
	state       *message.State // state is nil if nothing has been saved.
	certificate *message.Certificate
	start       *message.EpochStart // start is the latest proof of an epoch that is not later than the certificate.
}

// observe takes the next record of the log.
func (c *certified) observe(r *consensus.Record) {
	if c.state == nil {
		return
	}

	if r.Kind == consensus.RecStable && r.Certificate.N() == c.state.N {
		c.certificate = r.Certificate
	}
	if start, ok := r.Msg.(*message.EpochStart); ok && start.State.N <= c.state.N {
		c.start = start
		if start.State.N == c.state.N {
			c.certificate = &start.Certificate
		}
	}
}

// check compares the saved state, and thereby the history tree, with its certificate. latest is the proof of the epoch
// in which the log ends, or nil.
func (c *certified) check(i *storage.Inspection, latest *message.EpochStart, out io.Writer) error {
	if c.state == nil {
		return nil
	}

	// The log keeps only the latest proof, so it may have lost the keys of the certificate's epoch.
	if c.certificate == nil || (latest != nil && c.start != latest) {
		fmt.Fprintln(out, "certificate: none for the saved state, which has therefore been compared only with itself")
		return nil
	}

	if message.CheckpointDigest(i.Cluster, c.state) != c.certificate.Votes[0].Digest {
		return fmt.Errorf("the saved state after batch %d is not the one that a quorum certified: it has been altered, "+
			"or this replica had diverged", c.state.N)
	}
	if err := verifyCertificate(i.Config, c.certificate, c.start); err != nil {
		return fmt.Errorf("the certificate of the saved state has been altered: %w", err)
	}

	fmt.Fprintf(out, "certificate: %d replicas have signed the saved state\n", len(c.certificate.Votes))
	return nil
}

// verifyCertificate verifies a certificate with the keys of a data directory. first is the configuration with which the
// directory began, and start is the proof of the certificate's epoch, or nil.
func verifyCertificate(first *config.Config, c *message.Certificate, start *message.EpochStart) (err error) {
	verifier := message.NewVerifier(new(setup.Params(first)))
	if start != nil {
		verifier, err = verifier.EpochStart(start)
	}
	if verifier != nil { // The keys may have changed more than once, so the proof's signers need not be known.
		err = verifier.Certificate(c)
	}
	return err
}

// checkLoggedBatches verifies the clients' signatures on the committed batches after the saved state. The history tree
// does not have these yet, and only the application could say whether they lead to a later certificate.
func checkLoggedBatches(i *storage.Inspection, core *consensus.Replica) error {
	for _, x := range loggedBatches(core) {
		if err := checkBatch(i.Cluster, i.Config.Signed(), x.N, x.Batch); err != nil {
			return fmt.Errorf("batch %d in the log has been altered, although its checksums are valid: %w", x.N, err)
		}
	}
	return nil
}
