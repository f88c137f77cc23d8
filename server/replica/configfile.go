package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/internal/trust"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/storage"
)

// After the first start, the data directory and the cluster own the values that replicas share.
// The configuration file may be older or newer than they are: it then only contributes local
// settings and addresses. This file reads what the data directory knows, and package membership
// combines the sources.

// resolveCluster sets r.cfg to the values that the replica's data began with, and r.known to the
// cluster as far as the file and the data directory describe it. It reports whether there is data.
func (r *Replica) resolveCluster() (hasData bool, err error) {
	var chain trust.Chain
	var store func(trust.Chain)
	r.limitFileVersions()
	if r.file.Durability != config.Memory {
		if r.dir, err = r.file.LocateData(r.o.Index); err != nil {
			return false, err
		}
		if err := r.adoptClusterID(); err != nil {
			return false, err
		}
		agreed, err := storage.Agreed(r.dir)
		if err != nil {
			return false, err
		}
		hasData, r.cfg = agreed != nil, firstConfig(r.file, agreed)
		chain, store = r.loadChain(), r.storeChain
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

// loadChain reads the proofs in the data directory. They can be fetched again, so damage does not
// prevent a start.
func (r *Replica) loadChain() trust.Chain {
	b, err := storage.ReadProofs(r.dir)
	var chain trust.Chain
	if err == nil && b != nil {
		in := crypto.NewReader(b)
		chain, err = trust.ReadChain(&in)
	}
	if err != nil {
		r.log.Warn("cannot read the proofs of earlier epochs; this replica fetches them from the others", "err", err)
	}
	return chain
}

func (r *Replica) storeChain(chain trust.Chain) {
	if err := storage.WriteProofs(r.dir, chain.Append(nil)); err != nil {
		r.log.Error("cannot save the proofs of earlier epochs; after a restart this replica fetches them from the others", "err", err)
	}
}

// firstConfig returns the file with the values that the replicas agreed on when a data directory was
// made. The log and the state in it say how they have changed since.
func firstConfig(file *config.Config, agreed []config.Value) *config.Config {
	if agreed == nil || slices.Equal(agreed, sorted(file.Agreed())) {
		return file
	}
	first, err := file.WithShared(config.EncodeValues(agreed))
	if err != nil {
		return file // storage says what differs
	}
	if shared, err := config.ParseShared(file.ClusterID, config.EncodeValues(agreed)); err == nil && shared.Epoch > file.Epoch {
		first.Epoch, first.Sealed = shared.Epoch, nil // the file is older than a seal
	}
	if !slices.Equal(agreed, sorted(first.Agreed())) {
		return file
	}
	for i := range min(len(first.Nodes), len(file.Nodes)) { // the directory has no addresses
		if n, own := &first.Nodes[i], file.Nodes[i]; !n.Removed && !own.Removed {
			n.Host, n.Port, n.PeerPort = own.Host, own.Port, own.PeerPort
		}
	}
	return first
}

func sorted(values []config.Value) []config.Value {
	slices.SortFunc(values, func(a, b config.Value) int { return strings.Compare(a.Name, b.Name) })
	return values
}

// errBlank says that a data directory was made with other values than the file has, and holds nothing.
var errBlank = errors.New("the data directory is blank")

// checkData is called once the log has been replayed, with the number of the saved state.
func (r *Replica) checkData(at consensus.Position, saved uint64) error {
	if start := r.core.EpochStart(); start != nil {
		if err := r.known.Add(start); err != nil {
			return err
		}
	}
	blank := !at.Joined && !at.Lost && at.Highest == 0 && saved == 0 && len(r.known.Cluster().Chain()) == 0
	if blank && r.cfg != r.file && !storage.HasAside(r.dir) {
		return errBlank
	}
	return r.checkFile()
}

// reclaim gives a blank data directory the values of the file. The replica never took part with the
// earlier ones, which may have been out of date or mistyped.
func (r *Replica) reclaim() error {
	r.cfg = r.file
	if err := storage.Reclaim(r.dir, r.identity()); err != nil {
		return err
	}
	if _, err := r.resolveCluster(); err != nil {
		return err
	}
	return r.readKey()
}

// checkFile compares the configuration file with the cluster's values.
//
// Where administrators can change them, a difference only means that the file is older or newer than
// the data. Elsewhere, somebody has edited the file and expects an effect, so the replica refuses to
// start. So it does if the difference is one that no change of a running cluster can cause.
func (r *Replica) checkFile() error {
	now, err := r.known.Cluster().Config(r.cfg)
	if err != nil {
		return err
	}
	file := r.file
	canChange := now.Signed() && file.Signed() && len(now.Nodes) > 1 &&
		now.StateMachine == file.StateMachine && now.ClientWindow == file.ClientWindow
	if r.cfg != file && now == r.cfg && !canChange && file.Epoch == now.Epoch {
		return storage.Matches(r.dir, &storage.Identity{Cluster: r.cluster, Replica: r.o.Index, Incarnation: incarnation, Agreed: file.Agreed()})
	}
	if now == file {
		return nil
	}
	if names := file.Differs(config.EncodeValues(now.Shared())); len(names) > 0 {
		r.log.Info("the configuration file is older or newer than this replica's data, and the cluster's values apply; change them with \"pbft member set\"", "differs", names)
	}
	return nil
}

// checkPlace refuses a start with an index that the file does not have.
func checkPlace(file *config.Config, index int) error {
	const newerFile = "if the replica was added since the file was written, use the one that \"pbft member list --file\" prints"
	switch {
	case index < 0 || index >= len(file.Nodes):
		return fmt.Errorf("replica index %d is out of range: the configuration has nodes 0 to %d; %s", index, len(file.Nodes)-1, newerFile)
	case file.Nodes[index].Removed:
		return fmt.Errorf("replica %d was removed: nodes[%d] in the configuration says so; %s", index, index, newerFile)
	}
	return nil
}

// adoptClusterID uses the cluster id of the data directory, if this is the same cluster at other
// addresses. The id is a hash of the addresses unless the configuration has one.
func (r *Replica) adoptClusterID() error {
	id, err := storage.SameCluster(r.dir, r.file)
	if err != nil || id == r.cluster {
		return err
	}
	r.log.Warn("the id that follows from the addresses is not that of the data, which the cluster keeps; write it into the configuration, since a replica without data cannot know it",
		"cluster_id", crypto.Digest(id).Hex())
	c := *r.file
	c.ClusterID = id
	r.cfg, r.file, r.cluster = &c, &c, id
	return nil
}
