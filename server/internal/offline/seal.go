package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/statemachine"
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
	// Borrowed allows Dir to hold the data of another replica, or what a replica has fetched after losing its own. Seal
	// verifies that data as far as it can, and its warnings say what the caller has to trust. Of the history, it keeps
	// only what the state proves.
	Borrowed bool
	// UpTo, if it is not nil, drops the batches after this one, unless they are known to be committed.
	UpTo *uint64
	// Rollback, if it is not zero, declares that the seal may lose answered writes. It is the present time, and must be
	// the same on all hosts. The floor is derived from it. Without it, Seal refuses a state that shows a loss.
	Rollback time.Time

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
	Undecided uint64 // Undecided counts further dropped batches, which may have been answered too.
	ChangedAt uint64 // ChangedAt is the first batch at which the replay differed from the earlier run, or 0.
	Changed   string // Changed describes that difference.
	Settings  string // Settings has a line for each shared value that differs from the cluster's latest one.
	Warnings  string // Warnings has a line for each weakness of the new configuration, and names dropped requests.
	Fetched   bool   // Fetched is set if the replica had lost its data, so that the state may lack more than Lacks says.

	// As pointers, these keep Sealed comparable.
	expiry  *Expiry  // expiry is nil unless idempotency keys are in danger.
	outcome *Outcome // outcome is nil unless the recovery is a rollback.
}

// BorrowData is the advice for a host that has no data of its own to seal.
const BorrowData = `get a copy of the data directory of a survivor, and run ` +
	`"pbftd recover seal COPY" (see "Too many lost disks" in docs/recovery.md)`

// Seal creates the data directory with which a replica begins the next epoch. It leaves the old directory unchanged, so
// the old epoch can continue until a quorum has sealed the same state.
//
// The state includes the batches that the replica has only accepted, because they may have been answered. Unless
// SealOptions.Rollback is set, Seal fails and creates nothing if batches are missing, if this program gives different
// answers from the previous one, or if it cannot verify borrowed data.
func Seal(o SealOptions) (*Sealed, error) {
	s, _, err := Sealing{SealOptions: o, refuseLoss: true}.Seal()
	return s, err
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
	case next.ClusterID != old.Cluster && o.Next != nil && !next.Derived():
		return fmt.Errorf("%s holds the data of cluster %s, but the configuration is for cluster %s",
			o.Dir, old.Cluster, next.ClusterID)
	case old.Replica != o.Index && !o.Borrowed:
		return fmt.Errorf("%s holds the data of replica %d, not %d; "+
			"to continue from another replica's data, add --borrowed",
			o.Dir, old.Replica, o.Index)
	case next.ClusterID != old.Cluster:
		return fmt.Errorf("the new configuration describes a different cluster: "+
			"to keep this one, add the line \"cluster_id: %s\" to it", crypto.Digest(old.Cluster).Hex())
	case next.StateMachine != old.Config.StateMachine:
		return fmt.Errorf("state_machine is %s in the configuration, but %q in %s: a cluster cannot change its "+
			"application, because no other one understands its state", next.StateMachine, old.Config.StateMachine, o.Dir)
	case next.Durability == config.Memory:
		return errors.New("durability is memory in the configuration, so the replica would ignore the sealed state: " +
			"write \"durability: disk\"")
	case next.ClientWindow != old.Config.ClientWindow:
		return fmt.Errorf("client_window is %d in the new configuration, but %d in %s: "+
			"it cannot change, because the state depends on it", next.ClientWindow, old.Config.ClientWindow, o.Dir)
	}
	return nil
}

// checkSealedVersions returns an error if the next configuration has lower versions than the engine's state, which may
// already depend on the higher ones. The likely cause is a configuration file that is older than the data.
func checkSealedVersions(e *execution.Engine, next *config.Config) error {
	const format = "the data has %[1]s %[2]d, but the new configuration has %[3]d, and a version cannot be lowered: " +
		"write \"%[1]s: %[2]d\" there"
	switch rulesVersion, appVersion := e.Versions(); {
	case next.AppVersion < appVersion:
		return fmt.Errorf(format, rules.AppVersionName, appVersion, next.AppVersion)
	case next.RulesVersion < rulesVersion:
		return fmt.Errorf(format, rules.RulesVersionName, rulesVersion, next.RulesVersion)
	}
	return nil
}
