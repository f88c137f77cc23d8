package replica

import (
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/storage"
)

// What holds where the configuration file and the data directory differ.

// firstConfig returns the configuration with the values that the replicas agreed on when the data directory
// was made. Its log and its state say how they changed since.
func (r *Replica) firstConfig(dir string) (*config.Config, error) {
	agreed, err := storage.Agreed(dir)
	if err != nil || agreed == nil || slices.Equal(agreed, sorted(r.file.Agreed())) {
		return r.file, err
	}
	if first, err := r.file.WithShared(config.EncodeValues(agreed)); err == nil && slices.Equal(agreed, sorted(first.Agreed())) {
		return first, nil
	}
	return r.file, nil // storage says what differs
}

func sorted(values []config.Value) []config.Value {
	slices.SortFunc(values, func(a, b config.Value) int { return strings.Compare(a.Name, b.Name) })
	return values
}

// checkFile refuses a configuration file that differs from what the data says, unless the cluster has
// changed its configuration since.
func (r *Replica) checkFile(dir string) error {
	var settings []byte
	if start := r.core.EpochStart(); start != nil {
		settings = start.Epoch.Settings
	}
	if settings == nil && r.cfg != r.file {
		return storage.Matches(dir, &storage.Identity{Cluster: r.cluster, Replica: r.o.Index, Incarnation: incarnation, Agreed: r.file.Agreed()})
	}
	if settings != nil {
		if names := r.file.Differs(settings); len(names) > 0 {
			r.log.Info("the cluster has changed its configuration since this file was written, and keeps the change (pbft member list)", "differs", names)
		}
	}
	return nil
}

// hasData reports whether there is a data directory.
func (r *Replica) hasData() bool {
	if r.cfg.Durability == config.Memory {
		return false
	}
	dir, err := r.cfg.LocateData(r.o.Index)
	if err != nil {
		return false
	}
	agreed, err := storage.Agreed(dir)
	return err == nil && agreed != nil
}

// adoptClusterID uses the cluster id of the data directory, if this is the same cluster at other
// addresses. The id is a hash of the addresses unless the configuration has one.
func (r *Replica) adoptClusterID(dir string) error {
	id, err := storage.SameCluster(dir, r.cfg)
	if err != nil || id == r.cluster {
		return err
	}
	r.log.Warn("the id that follows from the addresses is not that of the data, which the cluster keeps; write it into the configuration, since a replica without data cannot know it",
		"cluster_id", crypto.Digest(id).Hex())
	c := *r.cfg
	c.ClusterID = id
	r.cfg, r.file, r.cluster = &c, &c, id
	return nil
}
