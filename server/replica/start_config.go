package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// After the first start, the values that replicas share are owned by the data directory and the cluster. The
// configuration file may be older or newer than both, in which case it contributes only local settings and addresses.
// This file reads what the data directory knows, and package membership combines the sources.

// resolveCluster sets r.cfg to the values that the replica's data began with, and r.known to the
// cluster as far as the file and the data directory describe it. It reports whether there is data.
func (r *Replica) resolveCluster() (hasData bool, err error) {
	r.limitFileVersions()
	r.assumeNewestRules()

	var chain epochproof.Chain
	var store func(epochproof.Chain)
	if r.file.Durability != config.Memory {
		if err := r.adoptClusterID(); err != nil {
			return false, err
		}

		agreed, err := storage.Agreed(r.dir)
		if err != nil {
			return false, err
		}
		hasData = agreed != nil
		r.cfg = firstConfig(r.file, agreed)

		// Everything below assumes that the data is this replica's.
		if err := storage.Matches(r.dir, r.identity(r.cfg)); err != nil {
			return false, err
		}
		if r.o.Index >= len(r.cfg.Nodes) {
			return false, fmt.Errorf("%s holds the data of another replica: start this one with an empty directory", r.dir)
		}

		chain = r.loadChain()
		store = r.storeChain
	}

	c, err := membership.FromData(r.file, r.cfg, chain)
	if err != nil && chain != nil {
		r.log.Warn("ignoring the proofs in the data directory, which do not fit the configuration", "err", err)
		c, err = membership.FromData(r.file, r.cfg, nil)
	}
	if err != nil {
		return false, err
	}

	r.known = membership.NewKeeper(c, r.cfg.Digest(), store)
	return hasData, nil
}

// loadChain reads the proofs in the data directory. They can be fetched again, so damage to them does not prevent the
// replica from starting.
func (r *Replica) loadChain() epochproof.Chain {
	b, err := storage.ReadProofs(r.dir)
	var chain epochproof.Chain
	if err == nil && b != nil {
		in := crypto.NewReader(b)
		chain, err = epochproof.ReadChain(&in)
	}
	if err != nil {
		r.log.Warn("cannot read the proofs of earlier epochs; this replica fetches them from the others", "err", err)
	}
	return chain
}

func (r *Replica) storeChain(chain epochproof.Chain) {
	if err := storage.WriteProofs(r.dir, chain.Append(nil)); err != nil {
		r.log.Error("cannot save the proofs of earlier epochs; after a restart this replica fetches them from the others",
			"err", err)
	}
}

// firstConfig returns the configuration in file, but with the agreed values that applied when the data directory was
// created. The directory's log and state record how they have changed since. If the values cannot be combined with the
// file, it returns file itself.
func firstConfig(file *config.Config, agreed []config.Value) *config.Config {
	if agreed == nil || slices.Equal(agreed, sorted(file.Agreed())) {
		return file
	}

	first, err := file.WithShared(config.EncodeValues(agreed))
	if err != nil {
		return file // opening the storage will report the differences
	}

	// If the file predates a seal, its epoch and its votes are out of date.
	shared, err := config.ParseShared(file.ClusterID, config.EncodeValues(agreed))
	if err == nil && shared.Epoch > file.Epoch {
		first.Epoch = shared.Epoch
		first.Sealed = nil
	}
	if !slices.Equal(agreed, sorted(first.Agreed())) {
		return file
	}

	// The agreed values include no addresses, so those come from the file.
	for i := range min(len(first.Nodes), len(file.Nodes)) {
		node := &first.Nodes[i]
		inFile := file.Nodes[i]
		if !node.Removed && !inFile.Removed {
			node.Host = inFile.Host
			node.Port = inFile.Port
			node.PeerPort = inFile.PeerPort
		}
	}
	return first
}

func sorted(values []config.Value) []config.Value {
	slices.SortFunc(values, func(a, b config.Value) int { return strings.Compare(a.Name, b.Name) })
	return values
}

// errBlank reports that a data directory was created with values that differ from the file's, but holds no data.
var errBlank = errors.New("the data directory is blank")

// checkData checks the data directory against the configuration file, once the log has been replayed. saved is the
// number of the saved state.
func (r *Replica) checkData(at consensus.Position, saved uint64) error {
	if start := r.core.EpochStart(); start != nil {
		if err := r.known.Add(start); err != nil {
			return err
		}
	}

	// A directory whose damaged data was set aside looks blank too, but its replica may well have taken part.
	blank := !at.Joined && !at.Lost && at.Highest == 0 && saved == 0 && len(r.known.Cluster().Chain()) == 0
	if blank && !storage.HasAside(r.dir) {
		if r.cfg != r.file {
			return errBlank
		}
		r.awaitOlderRules()
	}
	return r.checkFile()
}

// reclaim resets a blank data directory to the values in the configuration file. The replica never took part under the
// earlier values, which may have been outdated or mistyped.
func (r *Replica) reclaim() error {
	r.cfg = r.file
	if err := storage.Reclaim(r.dir, r.identity(r.cfg)); err != nil {
		return err
	}

	if _, err := r.resolveCluster(); err != nil {
		return err
	}
	return r.chooseFirstKey(false)
}

// checkFile compares the configuration file with the cluster's values.
//
// In a cluster whose administrators can change those values, a difference only means that the file is older or newer
// than the data. In any other cluster, it means that someone has edited the file and expects an effect, so the replica
// refuses to start. It also refuses if no change to a running cluster could have caused the difference.
func (r *Replica) checkFile() error {
	now, err := r.known.Cluster().Config(r.cfg)
	if err != nil {
		return err
	}

	file := r.fileWithRulesOfData()
	canChange := now.Signed() && file.Signed() && len(now.Nodes) > 1 &&
		now.StateMachine == file.StateMachine && now.ClientWindow == file.ClientWindow
	differsFromData := r.cfg != r.file
	clusterIsUnchanged := now == r.cfg
	if differsFromData && clusterIsUnchanged && !canChange && file.Epoch == now.Epoch {
		return storage.Matches(r.dir, r.identity(file))
	}

	if now == file {
		return nil
	}
	if names := file.Differs(config.EncodeValues(now.Shared())); len(names) > 0 {
		r.log.Info("the configuration file is older or newer than this replica's data, and the cluster's values apply; "+
			"change settings with \"pbft member set\", and addresses with \"pbft member move\"", "differs", names)
	}
	return nil
}

// adoptClusterID switches to the data directory's cluster ID if the file describes the same cluster at different
// addresses. That is needed because the ID is a hash of the addresses unless the configuration sets one.
func (r *Replica) adoptClusterID() error {
	id, err := storage.SameCluster(r.dir, r.file)
	if err != nil || id == r.cluster {
		return err
	}

	r.log.Warn("the addresses have changed since the cluster was created, and the cluster keeps its original id; "+
		"add that id to the configuration, because a replica without data cannot know it",
		"cluster_id", crypto.Digest(id).Hex())

	c := *r.file
	c.ClusterID = id
	r.cfg = &c
	r.file = &c
	r.cluster = id
	return nil
}
