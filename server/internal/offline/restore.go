package offline

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A backup begins a new cluster in the same way as a sealed state begins an epoch (see Seal): each replica gets a data
// directory with the state, and a quorum of votes for that state is the first certificate. The new cluster has its own
// ID, so no vote, signature or digest from the old cluster is valid in it.

// RestoreOptions are the arguments of Restore.
type RestoreOptions struct {
	// Backup is a backup as written by "pbft backup".
	Backup io.Reader
	// Bases names the files with the earlier backups of the series, in any order, if Backup is an increment.
	Bases []string
	// SkipHistory restores only the state. The history is then not read, and no bases are needed.
	SkipHistory bool
	// Rollback is the present time, and must be the same on all hosts. The floor is derived from it. It may be zero if
	// KeyFiles names all replicas.
	Rollback time.Time
	// Bar holds public keys that no client may have any more. It must be the same on all hosts.
	Bar []string
	// Newer names later records of the cluster: data directories, backups, or the output of "pbft audit --json". Restore
	// fails if they or From show that a key would come back which has been revoked or replaced. They never change the
	// state, so they may differ between the hosts.
	Newer []string
	// Keep holds the public keys that may come back nevertheless.
	Keep []string
	// From is a configuration of the cluster that was backed up. Its replicas' keys are used to verify the backup.
	From *config.Config
	// Config is the configuration of the new cluster.
	Config *config.Config
	// KeyFiles has an entry for the index of each replica to restore. The value names that replica's private key file, or
	// is empty if Config lists no keys.
	KeyFiles map[int]string
	// Fill, if it is not nil, replaces Backup and From. It writes the application's first state, the same on every host.
	Fill func(statemachine.State) error
	// StateMachine is the application, which must accept the restored state. If it is nil, that is not checked.
	StateMachine statemachine.StateMachine
}

// Restored describes the result of Restore.
type Restored struct {
	Of       crypto.ClusterID // Of is the ID of the cluster that was backed up, to list under former_ids.
	Backup   string           // Backup describes the backup for the operator.
	Replicas []*Sealed        // Replicas has an entry for each restored replica, in order of index.

	// Differences has one sentence for each way in which the new configuration departs from the
	// administrators, limits and versions in the backup.
	Differences []string

	// Warnings says what the restored history lacks, what the new cluster would not keep of it, and what is undone.
	// It also says whether idempotency keys are about to expire.
	Warnings []string

	// These are the same for each of the Replicas.
	expiry  *Expiry
	outcome *Outcome
}

// Restore creates, from a backup, the data directories with which replicas begin a new cluster. Each directory must be
// missing or empty, or contain only what an interrupted Restore left behind.
func Restore(o RestoreOptions) (*Restored, error) {
	evidence := Evidence{Newer: o.Newer, Files: []*config.Config{o.From}, Keep: o.Keep}
	return Restoring{RestoreOptions: o, Evidence: evidence}.Restore()
}

// A Restoring is a restore, together with all that "pbftd recover" knows about its host. It is not public.
type Restoring struct {
	RestoreOptions
	Evidence Evidence // Evidence takes the place of Newer and Keep.
}

// Restore is like the function Restore.
func (o Restoring) Restore() (done *Restored, err error) {
	if o.Fill != nil {
		return o.found(&Restored{}, nil, nil)
	}
	in, err := backup.NewReader(o.Backup, o.From)
	if err != nil {
		return nil, err
	}
	if err := checkNewCluster(o.Config, in.Header); err != nil {
		return nil, err
	}
	old, err := config.ParseShared(in.Header.Cluster, config.EncodeValues(in.Header.Latest()))
	if err != nil {
		return nil, fmt.Errorf("cannot read the settings in the backup: %w", err)
	}
	done = &Restored{Of: in.Header.Cluster}
	done.Differences, err = compareSettings(o.Config, old, in.Header)
	if err != nil {
		return nil, err
	}

	if o.Rollback.IsZero() {
		if len(o.KeyFiles) < o.Config.NumReplicas() {
			return nil, errors.New("a restore on several hosts needs the same time on each: set Rollback to the present")
		}
		o.Rollback = time.Now()
	}
	return o.found(done, in, old)
}

// found creates the data directories, and adds their replicas to done. in and old are nil if there is no backup.
func (o Restoring) found(done *Restored, in *backup.Reader, old *config.Config) (_ *Restored, err error) {
	app := o.StateMachine
	if app == nil {
		app = noApplication{}
	}
	var founders []*founder
	var dirs []*restoreDir
	defer func() {
		for _, dir := range dirs {
			err = errors.Join(err, dir.close(err == nil))
		}
	}()
	for _, i := range slices.Sorted(maps.Keys(o.KeyFiles)) {
		f, err := newFounder(o.Config, i, o.KeyFiles[i])
		if err != nil {
			return nil, err
		}
		dir, err := openRestoreDir(o.Config, i)
		if err != nil {
			return nil, err
		}
		founders = append(founders, f)
		dirs = append(dirs, dir)
	}
	for i, f := range founders {
		work := dirs[i].work()
		if i == 0 {
			err = f.writeState(work, in, old, o, done)
		} else {
			err = storage.Copy(dirs[0].work(), work) // the state is the same at all replicas
		}
		if err != nil {
			return nil, err
		}
		s := &Sealed{Dir: dirs[i].path, expiry: done.expiry, outcome: done.outcome}
		if err := f.voteFor(work, app, s); err != nil {
			return nil, err
		}
		done.Replicas = append(done.Replicas, s)
	}
	for _, dir := range dirs {
		if err := dir.commit(); err != nil {
			return nil, err
		}
	}
	return done, nil
}

// checkNewCluster checks that a cluster can begin with the state of a backup.
func checkNewCluster(next *config.Config, of *backup.Header) error {
	window := of.Setting("client_window")
	machine := of.Setting("state_machine")
	switch {
	case next.ClusterID == of.Cluster || next.Derived():
		return errors.New("the new cluster needs an id of its own, because votes from another cluster could otherwise " +
			"count in it: set cluster_id to 64 random hexadecimal digits (openssl rand -hex 32)")
	case next.Epoch == 0:
		return errors.New("epoch is 0 in the new configuration, but epoch 0 always begins empty: write epoch: 1")
	case next.Durability == config.Memory:
		return errors.New("durability is memory in the new configuration, but a backup can only be restored to disk")
	case next.StateMachine != machine && !Converts(machine, next.StateMachine):
		return fmt.Errorf("state_machine is %s in the new configuration, but %s in the backup; a restore can only turn "+
			"kv into program", next.StateMachine, machine)
	case next.StateMachine != machine && !rules.RunsPrograms(next.StateMachine, next.RulesVersion):
		return fmt.Errorf("rules_version %d has no programs: add --set rules_version=%d", next.RulesVersion, rules.Latest)
	case strconv.Itoa(next.ClientWindow) != window:
		return fmt.Errorf("client_window is %d in the new configuration, but %s in the backup: "+
			"it cannot change, because the state depends on it", next.ClientWindow, window)
	}
	return nil
}

// compareSettings compares a new configuration with old, the latest settings in a backup. Operators may have good
// reasons for a difference, such as the loss of an administrator's key, so most differences are only described. Those
// that would undo something that the old cluster had confirmed are errors.
func compareSettings(next, old *config.Config, of *backup.Header) (differences []string, err error) {
	const lowered = "%s is %d in the new configuration, but %d in the backup: " +
		"a version cannot be lowered, so write \"%[1]s: %[3]d\""
	switch {
	case next.RulesVersion < old.RulesVersion:
		return nil, fmt.Errorf(lowered, rules.RulesVersionName, next.RulesVersion, old.RulesVersion)
	case next.AppVersion < old.AppVersion:
		return nil, fmt.Errorf(lowered, rules.AppVersionName, next.AppVersion, old.AppVersion)
	}
	note := func(format string, args ...any) { differences = append(differences, fmt.Sprintf(format, args...)) }
	for _, key := range next.Admins {
		if of.Withdrawn(key) {
			return nil, fmt.Errorf("the new configuration has the administrator %s, who was removed before the backup: "+
				"delete that key from admins; \"pbft member set\" can add it again later", key)
		}
		if !slices.Contains(old.Admins, key) {
			note("the new configuration has the administrator %s, who is not in the backup", key)
		}
	}
	for _, key := range old.Admins {
		if !slices.Contains(next.Admins, key) {
			note("the new configuration lacks the backup's administrator %s", key)
		}
	}
	was, is := limitsOf(old), limitsOf(next)
	for _, name := range slices.Sorted(maps.Keys(is)) {
		if was[name] != is[name] {
			note("%s is %s in the new configuration, but %s in the backup", name, is[name], was[name])
		}
	}
	for _, line := range founding.Revocations(old, next) {
		note("the restore will %s", line)
	}
	if next.Organisations == "" && old.Organisations != "" {
		note("the new configuration lacks the backup's organisations: %s", old.Organisations)
	}
	if !slices.Contains(next.FormerIDs, of.Cluster) {
		note("former_ids in the new configuration lacks %s, "+
			"so clients that repeat a request will not recognise the original", crypto.Digest(of.Cluster).Hex())
	}
	return differences, nil
}

// anyVersion stands in for the application during a restore. It never receives an operation, so it can claim to support
// every version.
type anyVersion struct {
	noApplication
	state statemachine.State // state is valid until the engine executes a batch.
}

// Restored implements statemachine.Restorer.
func (a *anyVersion) Restored(_ uint64, st statemachine.State) error {
	a.state = st
	return nil
}

// MaxVersion implements statemachine.Versioned.
func (*anyVersion) MaxVersion() uint64 { return math.MaxUint64 }

// writeState creates a data directory for the new cluster with the state from the backup. old holds the latest settings
// in the backup. It describes the backup in done. If in is nil, the state comes from o.Fill instead.
func (f *founder) writeState(
	dir string, in *backup.Reader, old *config.Config, o Restoring, done *Restored,
) (err error) {
	var failed error
	store, err := storage.Open(storage.Options{
		Dir: dir, Identity: *setup.Identity(f.cfg.ClusterID, f.index, f.cfg), Limits: setup.Limits(f.cfg),
		Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { failed = err }, Expendable: execution.Expendable,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close(), failed) }()
	c := setup.Engine(f.cfg, f.index)
	c.SaveBytes = math.MaxInt
	if in != nil && c.MaxStateBytes >= old.MaxStateBytes {
		c.MaxStateBytes = math.MaxInt // the old cluster may have lowered its limit below the size of its state
	}
	app := &anyVersion{}
	e, _, err := execution.Open(c, app, blockingDB{store.State})
	if err != nil {
		return err
	}
	if in == nil {
		return errors.Join(o.Fill(app.state), storage.MarkRemembers(dir, f.cfg.Digest()), f.executeNull(e, f.cfg.Epoch, 0, 0))
	}

	// Reading a record may load a whole state, which must be out of memory again before that of the backup comes in.
	records, err := o.Evidence.read(in.Header.Cluster)
	if err != nil {
		return err
	}

	if err := adopt(e, in); err != nil {
		return err
	}
	if Converts(old.StateMachine, f.cfg.StateMachine) {
		if done.Warnings, err = convert(e, f.cfg.RulesVersion); err != nil {
			return err
		}
	}

	settings := config.EncodeValues(in.Header.Latest())
	if err := e.CheckEndings(settings, c.Agreed); err != nil {
		return err
	}
	before := pastOf(e, in.Header.Cluster, settings)
	for _, file := range o.Evidence.Files {
		isOther := func(key string) bool { return !in.Header.Withdrawn(key) }
		before.formerAdmins = append(before.formerAdmins, slices.DeleteFunc(slices.Clone(file.Admins), isOther)...)
	}
	e.RecordRestore(in.Header.Cluster, settings)
	if done.outcome, err = rollBack(e, before, f.cfg, o.Rollback, o.Bar); err != nil {
		return err
	}
	undone, err := o.Evidence.review(done.outcome, records)
	if err != nil {
		return err
	}

	if old.Epoch == 0 && e.Clients() < old.MaxClients { // The old cluster's table has never been full.
		if err := storage.MarkRemembers(dir, f.cfg.Digest()); err != nil {
			return err
		}
	}
	if err := f.executeNull(e, f.cfg.Epoch, in.Header.State.N, in.Header.State.LastTimeUS); err != nil {
		return err
	}
	ofHistory, err := restoreHistory(e, in, o.RestoreOptions)
	if err != nil {
		return fmt.Errorf("cannot restore the history (--history=false restores the state alone): %w", err)
	}
	done.Backup = in.Describe()
	done.Warnings = slices.Concat(done.Warnings, ofHistory, undone)

	if expiry := expiryIn(e, in.Header.State.LastTimeUS, f.cfg); expiry.Warnings != nil {
		done.expiry = &expiry
		done.Warnings = append(done.Warnings, expiry.Warnings...)
	}
	return nil
}

// adopt fills an empty engine from a backup. If it succeeds, the whole state has been verified.
func adopt(e *execution.Engine, in *backup.Reader) error {
	a := e.Adopt()
	for {
		p, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			a.Done(&in.Header.State)
			return nil
		case err != nil:
			return err
		}
		if err := a.Add(p); err != nil {
			return err
		}
	}
}

// limitsOf returns the agreed settings of a configuration by name, including those that it omits as defaults.
func limitsOf(cfg *config.Config) map[string]string {
	limits := rules.Omitted()
	for _, v := range backup.Limits(cfg.Agreed()) {
		limits[v.Name] = v.Value
	}
	return limits
}
