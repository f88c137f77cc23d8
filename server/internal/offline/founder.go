package offline

import (
	"crypto/ed25519"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A founder creates the data directory with which a replica begins an epoch from a given state, and votes for that
// state. Seal and Restore use one for each replica.
type founder struct {
	cfg   *config.Config // cfg is the configuration of the new epoch.
	index int
	key   ed25519.PrivateKey // key is nil if cfg lists no keys.
}

// newFounder returns the founder for a replica of cfg, and reads its private key.
func newFounder(cfg *config.Config, index int, keyFile string) (f *founder, err error) {
	if err := setup.CheckPlace(cfg, index); err != nil {
		return nil, err
	}
	if leavers := rules.ParseOwners(cfg.Organisations).Leavers(); len(leavers) > 0 { // They would keep their votes.
		return nil, fmt.Errorf("the new configuration lists the replicas %v as %s: remove them", leavers, rules.Leaving)
	}
	if rules.RunsPrograms(cfg.StateMachine, cfg.RulesVersion) {
		if err := rules.CheckProgramSettings(cfg.RulesVersion, cfg.Signed(), cfg.MaxBatch); err != nil {
			return nil, fmt.Errorf("new configuration: %w", err)
		}
	}

	f = &founder{cfg: cfg, index: index}
	f.key, err = setup.FindKey(cfg, index, keyFile, nil)
	return f, err
}

// A blockingDB makes an engine wait for a disk that has fallen behind. A replica executes batches in the meantime, but
// the loop in save would only spin, and take the processor from the goroutine that writes the files.
type blockingDB struct{ *state.DB }

// NewSave implements execution.StateStore.
func (db blockingDB) NewSave() (execution.Save, error) {
	s, err := db.DB.NewSave()
	if err != nil {
		return nil, err
	}
	return blockingSave{s}, nil
}

type blockingSave struct{ execution.Save }

// Behind implements execution.Save.
func (blockingSave) Behind() bool { return false }

// save writes the engine's state at n.
func save(e *execution.Engine, n uint64) error {
	for e.SavedN() < n {
		if !e.HasWork() {
			return fmt.Errorf("the state after batch %d could not be saved (a bug: please report it)", n)
		}
		e.Advance()
		if p := e.TakeSave(); p != nil {
			if err := p.Commit(); err != nil {
				return err
			}
			e.Saved(p)
		}
	}
	return nil
}

// voteFor marks the state in dir as the first one of the new epoch, opens it as a starting replica would, with the new
// configuration and the application, and records a vote for it in s.
func (f *founder) voteFor(dir string, app statemachine.StateMachine, s *Sealed) (err error) {
	if err := storage.Seal(dir, setup.Identity(f.cfg.ClusterID, f.index, f.cfg)); err != nil {
		return err
	}

	i, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return err
	}
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("the application cannot open the new state: %v", v)
		}
		err = errors.Join(err, i.Close())
	}()

	_, loaded, err := execution.Open(setup.Engine(f.cfg, f.index), app, i.State)
	if err == nil {
		_, err = consensus.NewRecovery(setup.Core(f.cfg, f.index), noSignature, loaded.Restored())
	}
	if err != nil {
		return fmt.Errorf("the new configuration does not fit the data: %w", err)
	}

	s.N = loaded.N
	s.State = message.CheckpointDigest(f.cfg.ClusterID, loaded.State)
	s.Vote = setup.SignVote(f.cfg, f.index, f.key, s.N, s.State)
	return nil
}

// checkpointAfter returns the first checkpoint of the new configuration that follows batch n.
func (f *founder) checkpointAfter(n uint64) uint64 {
	interval := uint64(f.cfg.CheckpointInterval)
	return (n/interval + 1) * interval
}

// executeNull executes null batches of the given epoch, from the one after last up to the next checkpoint of the new
// configuration, and saves the resulting state.
func (f *founder) executeNull(e *execution.Engine, epoch, last uint64, timeUS int64) error {
	end := f.checkpointAfter(last)
	e.RequireSave(end)
	for n := last + 1; n <= end; n++ {
		e.Execute(&consensus.Exec{Epoch: epoch, N: n, TimeUS: timeUS,
			Digest: f.cfg.ClusterID.NullDigest(epoch, n), Checkpoint: n == end})
	}
	return save(e, end)
}

// CheckVote verifies a vote for the first state of c's epoch, and returns the replica that cast it and that state.
func CheckVote(c *config.Config, vote string) (replica int, state Sealed, err error) {
	m, err := setup.CheckVote(c, vote)
	return int(m.Replica), Sealed{N: m.N, State: m.Digest}, err
}
