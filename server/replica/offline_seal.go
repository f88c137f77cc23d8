package replica

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/rules"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/storage"
)

// Sealing is the offline way to begin a new epoch, for changes that a running cluster cannot make and for recovery when
// it can no longer agree. Votes cast under one configuration must not count under another, so the stopped cluster ends
// its epoch: each replica seals its state and votes for it under the next configuration. A quorum of these votes is the
// first certificate of the next epoch, which begins with an empty log. Votes from the old epoch are invalid in the new
// one.

// SealOptions are the arguments of Seal.
type SealOptions struct {
	Dir     string         // Dir is the data directory of the replica, which must be stopped.
	Config  *config.Config // Config is the configuration of the next epoch.
	Index   int            // Index is the replica's position in Config.Nodes.
	KeyFile string         // KeyFile names the replica's private key file, if Config lists keys.
	// StateMachine is the application. If it is nil, Seal uses the built-in one that the old configuration names.
	StateMachine statemachine.StateMachine

	// Replay executes the batches after the last stable checkpoint again, even if a graceful stop has saved their effects.
	Replay bool
	// Borrowed allows Dir to hold the data of another replica, which the caller then trusts.
	Borrowed bool

	// Current is the configuration that this host has used so far, if it is known. It supplies the previous addresses of
	// a cluster that has never recorded any.
	Current *config.Config
	// Next, if it is not nil, derives the next configuration and its key file from the number of the next epoch and the
	// cluster's latest encoded settings. Config then only identifies the cluster and locates the new data directory.
	// It is a pointer so that SealOptions stays comparable.
	Next *func(epoch uint64, settings []byte) (next *config.Config, keyFile string, err error)
}

// Sealed describes a sealed state and this replica's vote for it.
type Sealed struct {
	N     uint64        // N is the last batch in the state.
	State crypto.Digest // State is the state's digest, which should be the same on all replicas.
	Dir   string        // Dir is the data directory for the next epoch.
	Vote  string        // Vote is the text to list under "sealed" in the next configuration.

	// The remaining fields are set by Seal only. The caller should show them to the operator.

	Executed  uint64 // Executed is the last batch of the old epoch that the state contains.
	Lacks     uint64 // Lacks counts the later batches that are known to be committed but are dropped.
	Undecided uint64 // Undecided counts further batches that were only accepted, but that others may have answered.
	ChangedAt uint64 // ChangedAt is the first batch at which the replay differed from the earlier run, or 0.
	Changed   string // Changed describes that difference.
	Settings  string // Settings has a line for each shared value that differs from the cluster's latest one.
	Warnings  string // Warnings has a line for each weakness of the new configuration.
}

// Seal creates the data directory with which a replica begins the next epoch. It leaves the old directory unchanged, so
// the old epoch can continue until a quorum has sealed the same state.
//
// Seal succeeds even if this program gives different answers from the previous one, or if batches are missing. The
// result reports both cases.
func Seal(o SealOptions) (s *Sealed, err error) {
	old, err := storage.Inspect(o.Dir, execution.Expendable)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	if err := checkNextEpoch(old, &o); err != nil {
		return nil, err
	}
	dir, err := o.Config.LocateData(o.Index)
	if err != nil {
		return nil, err
	}
	if err := checkAbsent(dir); err != nil {
		return nil, err
	}
	work := dir + ".new"
	// A failed attempt may have left the working directory behind.
	if err := errors.Join(os.RemoveAll(work), storage.Copy(o.Dir, work)); err != nil {
		return nil, err
	}
	s = &Sealed{Dir: dir}
	f := &finisher{o: &o, old: old, report: s}
	if err := f.run(work); err != nil {
		return nil, errors.Join(err, os.RemoveAll(work))
	}
	if err := f.founder.voteFor(work, s); err != nil {
		return nil, errors.Join(err, os.RemoveAll(work))
	}
	return s, os.Rename(work, dir)
}

// checkAbsent returns an error if the data directory for the next epoch exists already.
func checkAbsent(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s already exists: give the next epoch a data_dir of its own (%w)", dir, fs.ErrExist)
	}
	return nil
}

// checkNextEpoch returns an error if the new configuration cannot continue from the old data directory.
func checkNextEpoch(old *storage.Inspection, o *SealOptions) error {
	next := o.Config
	switch {
	case old.Replica != o.Index && !o.Borrowed:
		return fmt.Errorf("%s holds the data of replica %d, not %d; "+
			"to continue from another replica's data, add --borrowed",
			o.Dir, old.Replica, o.Index)
	case next.ClusterID != old.Cluster:
		return fmt.Errorf("the new configuration describes a different cluster: "+
			"to keep this one, add the line \"cluster_id: %s\" to it", crypto.Digest(old.Cluster).Hex())
	case next.ClientWindow != old.Config.ClientWindow:
		return fmt.Errorf("client_window is %d in the new configuration, but %d in %s: "+
			"it cannot change, because the state depends on it", next.ClientWindow, old.Config.ClientWindow, o.Dir)
	}
	return nil
}

// A founder creates the data directory with which a replica begins an epoch from a given state, and votes for that
// state. Seal and Restore use one for each replica.
type founder struct {
	keyring
	cfg *config.Config // cfg is the configuration of the new epoch.
}

// newFounder returns the founder for a replica of cfg, and reads its private key.
func newFounder(cfg *config.Config, index int, keyFile string) (f *founder, err error) {
	if err := checkPlace(cfg, index); err != nil {
		return nil, err
	}
	if leavers := rules.ParseOwners(cfg.Organisations).Leavers(); len(leavers) > 0 { // They would keep their votes.
		return nil, fmt.Errorf("the new configuration lists the replicas %v as %s: remove them", leavers, rules.Leaving)
	}
	f = &founder{keyring: keyring{cluster: cfg.ClusterID, index: index, keyFile: keyFile}, cfg: cfg}
	f.key, err = f.keyFor(cfg)
	return f, err
}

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

// voteFor marks the state in dir as the first one of the new epoch, loads it under the new configuration, and records
// a vote for it in s.
func (f *founder) voteFor(dir string, s *Sealed) (err error) {
	if err := storage.Seal(dir, f.identity(f.cfg)); err != nil {
		return err
	}
	i, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, i.Close()) }()
	_, loaded, err := execution.Open(engineConfig(f.cfg, f.index), noApplication{}, i.State)
	if err != nil {
		return fmt.Errorf("the new configuration does not fit the data: %w", err)
	}
	s.N, s.State = loaded.N, message.CheckpointDigest(f.cluster, loaded.State)
	m := message.Checkpoint{Epoch: f.cfg.Epoch, Replica: message.ReplicaID(f.index),
		Incarnation: incarnation, N: s.N, Digest: s.State}
	m.Signature = f.signer().Sign(f.cluster, crypto.TagCheckpoint, m.AppendSigned(nil))
	b := crypto.AppendU16(nil, uint16(m.Replica))
	b = crypto.AppendU64(b, m.N)
	b = append(b, m.Digest[:]...)
	s.Vote = base64.StdEncoding.EncodeToString(append(b, m.Signature[:]...))
	return nil
}

// parseVote parses a vote that voteFor produced for the given epoch.
func parseVote(text string, epoch uint64) (m message.Checkpoint, err error) {
	b, err := base64.StdEncoding.DecodeString(text)
	in := crypto.NewReader(b)
	m = message.Checkpoint{Epoch: epoch, Replica: message.ReplicaID(in.U16()), Incarnation: incarnation,
		N: in.U64(), Digest: in.Digest()}
	if err != nil || in.Err() != nil || in.Len() != len(m.Signature) {
		return m, errors.New("the vote is incomplete or has extra characters; copy the line exactly as seal printed it")
	}
	copy(m.Signature[:], b[len(b)-len(m.Signature):])
	return m, nil
}

// CheckVote verifies a vote for the first state of c's epoch, and returns the replica that cast it and that state.
func CheckVote(c *config.Config, vote string) (replica int, state Sealed, err error) {
	m, err := parseVote(vote, c.Epoch)
	if err == nil {
		err = message.NewVerifier(new(params(c))).Checkpoint(&m)
	}
	return int(m.Replica), Sealed{N: m.N, State: m.Digest}, err
}

// sealAgain is the remedy for replicas that have sealed different states.
const sealAgain = "start the old epoch again, wait until all replicas have executed the same batches, and seal again"

// beginEpoch creates the log of a sealed directory, starting with the certificate of its state. It does nothing for any
// other directory.
func (r *Replica) beginEpoch(store *storage.Storage, state *message.State) error {
	sealed, err := store.Sealed()
	if !sealed || err != nil {
		return err
	}
	c, err := r.firstState()
	if err != nil {
		return err
	}
	own := message.CheckpointDigest(r.cluster, state)
	if v := &c.Votes[0]; v.N != state.N || v.Digest != own {
		return fmt.Errorf("a quorum has sealed batch %d with state %s, but this replica has sealed batch %d with state %s: "+
			"start it without data so that it fetches the others' state; otherwise, "+sealAgain,
			v.N, v.Digest.Hex(), state.N, own.Hex())
	}
	r.log.Info("a new epoch begins", "epoch", r.cfg.Epoch, "after", state.N, "state", own.Hex())
	return store.Begin([]consensus.Record{{Kind: consensus.RecJoined},
		{Kind: consensus.RecStable, N: state.N, Certificate: c}})
}

// firstState returns the certificate of the epoch's initial state, which it builds from the votes in the configuration.
func (r *Replica) firstState() (*message.Certificate, error) {
	verifier := message.NewVerifier(new(params(r.cfg)))
	c := &message.Certificate{}
	for i, text := range r.cfg.Sealed {
		m, err := parseVote(text, r.cfg.Epoch)
		if err == nil {
			err = verifier.Checkpoint(&m)
		}
		if err != nil {
			return nil, fmt.Errorf("sealed[%d]: %w", i, err)
		}
		if len(c.Votes) > 0 && (m.N != c.Votes[0].N || m.Digest != c.Votes[0].Digest) {
			v := &c.Votes[0]
			return nil, fmt.Errorf("sealed[%d]: replica %d has sealed batch %d with state %s, "+
				"but replica %d has sealed batch %d with state %s: "+
				"use the votes of a quorum that has sealed the same state; if there is none, "+sealAgain,
				i, m.Replica, m.N, m.Digest.Hex(), v.Replica, v.N, v.Digest.Hex())
		}
		if !slices.ContainsFunc(c.Votes, func(v message.Checkpoint) bool { return v.Replica == m.Replica }) {
			c.Votes = append(c.Votes, m)
		}
	}
	if q := protocol.Quorum(r.cfg.NumReplicas()); len(c.Votes) < q {
		return nil, fmt.Errorf("epoch %d needs the votes of %d replicas for its first state, but the configuration has %d: "+
			"list the votes that the seal command printed under \"sealed\", and keep them there",
			r.cfg.Epoch, q, len(c.Votes))
	}
	slices.SortFunc(c.Votes, func(a, b message.Checkpoint) int { return cmp.Compare(a.Replica, b.Replica) })
	return c, nil
}

// requireFirstState configures a replica that has no state to fetch the initial state of its epoch.
func (r *Replica) requireFirstState(c *consensus.Config, where string) error {
	if r.cfg.Epoch == 0 {
		return nil
	}
	first, err := r.firstState()
	if err != nil && (c.Invited || r.cfg != r.file) && c.N > 1 {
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
			"set data_dir to the directory that the seal command created; "+
			"a relative path depends on where the program is started",
			r.cfg.Epoch, c.First, where)
	}
	r.startingReason = fmt.Sprintf("it found no data in %s, and is waiting for the other replicas to send "+
		"the state at %d, with which epoch %d begins", where, c.First, r.cfg.Epoch)
	r.log.Warn("this replica is not taking part yet: " + r.startingReason)
	return nil
}
