package replica

import (
	"fmt"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/seals"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/statemachine"
)

// An epoch that follows a seal or a restore begins with the state that a quorum has voted for in the configuration.

// beginEpoch creates the log of a sealed directory, starting with the certificate of its state. It does nothing for any
// other directory.
func (r *Replica) beginEpoch(store *storage.Storage, state *message.State) error {
	sealed, err := store.Sealed()
	if !sealed || err != nil {
		return err
	}

	// Each operator seals its own data, so the state here need not be the one that won the vote.
	certificate, err := setup.FirstState(r.cfg)
	if err != nil {
		return err
	}
	own := message.CheckpointDigest(r.cluster, state)
	if v := &certificate.Votes[0]; v.N != state.N || v.Digest != own {
		return fmt.Errorf("a quorum has sealed batch %d with state %s, but this replica has sealed batch %d with state %s: "+
			"start it without data so that it fetches the others' state; otherwise, "+setup.SealAgain,
			v.N, v.Digest.Hex(), state.N, own.Hex())
	}

	r.log.Info("a new epoch begins", "epoch", r.cfg.Epoch, "after", state.N, "state", own.Hex())
	return store.Begin([]consensus.Record{{Kind: consensus.RecJoined},
		{Kind: consensus.RecStable, N: state.N, Certificate: certificate}})
}

// recallSeals loads what this host knows about the cluster's seals.
func (r *Replica) recallSeals(sm statemachine.StateMachine) {
	r.seals = seals.Memory{Epoch: r.cfg.Epoch, Builtin: apps.IsBuiltin(sm, r.cfg.StateMachine)}
	if r.disk != nil {
		r.seals.Own = seals.Read(r.disk.dir)
	}
}

// requireFirstState configures a replica that has no state to fetch the initial state of its epoch.
func (r *Replica) requireFirstState(c *consensus.Config, where string) error {
	if r.cfg.Epoch == 0 {
		return nil
	}

	first, err := setup.FirstState(r.cfg)
	joinsRunningCluster := (r.file.ClusterState == config.Existing || c.SetAside || r.cfg != r.file) && c.N > 1
	if err != nil && joinsRunningCluster {
		// The votes were signed by the members at the time of the seal. A replica that joins the running cluster does not
		// need them, since it waits for the others' state in any case.
		c.Invited = true
		return nil
	}
	if err != nil {
		return err
	}

	c.First = first.N()
	if c.N == 1 {
		return fmt.Errorf("epoch %d begins with the state at %d, which is not in %s: "+
			"set data_dir to the directory that holds it; "+
			"a relative path depends on where the server is started",
			r.cfg.Epoch, c.First, where)
	}

	r.startingReason = fmt.Sprintf("it found no data in %s, and is waiting for the other replicas to send "+
		"the state at %d, with which epoch %d begins", where, c.First, r.cfg.Epoch)
	r.events.lostData("this replica is not taking part yet: " + r.startingReason)
	return nil
}
