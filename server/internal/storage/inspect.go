package storage

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

// Inspection is a data directory that is open read-only.
type Inspection struct {
	Storage
	// Config contains only the values that the replicas agree on.
	Config      *config.Config
	Cluster     crypto.ClusterID
	Replica     int
	Incarnation uint32
	// Lost describes the damage found so far in expendable tables, or is nil if there is none.
	Lost error
}

// Inspect opens a data directory without changing it. No replica may be using the directory. Damaged parts of
// the expendable tables are skipped.
func Inspect(dir string, expendable []byte) (i *Inspection, err error) {
	i = &Inspection{Storage: Storage{o: Options{Dir: dir}, disk: file.ReadOnly(), readOnly: true}}
	i.Bodies = wal.NewBodies(i.disk, filepath.Join(dir, logName))
	defer func() {
		if err != nil {
			err = errors.Join(err, i.Close())
		}
	}()

	m, err := readMarker(dir)
	if err != nil {
		return i, err
	}
	if m == nil {
		return i, fmt.Errorf("%s has no %s: it is not a data directory; each replica has its own, such as data/0",
			dir, markerName)
	}
	if err := i.identify(m); err != nil {
		return i, fmt.Errorf("%s: %w", filepath.Join(dir, markerName), err)
	}

	i.lock, err = lock(dir, file.LockReadOnly)
	if err != nil {
		return i, err
	}

	i.State, err = state.Open(state.Options{
		Dir:        filepath.Join(dir, stateName),
		ReadOnly:   true,
		Expendable: expendable,
		Lost:       func(err error) { i.Lost = errors.Join(i.Lost, err) },
	})
	if err != nil {
		return i, fmt.Errorf("state on disk: %w", err)
	}
	return i, nil
}

// identify fills in the identity and the configuration from the marker.
func (i *Inspection) identify(m *marker) (err error) {
	i.Replica = m.Replica
	i.Incarnation = m.Incarnation
	i.Cluster, err = m.cluster()
	if err != nil {
		return err
	}

	i.Config, err = config.Offline(i.Cluster, m.Agreed)
	if err != nil {
		return err
	}

	c := i.Config
	i.o.Identity.Cluster = i.Cluster
	i.o.Limits = message.Limits{MaxBatch: c.MaxBatch, MaxBatchBytes: c.MaxBatchBytes, Signed: c.Signed()}
	if m.Replica < 0 || m.Replica >= len(c.Nodes) {
		return fmt.Errorf("the replica's index is %d, but the cluster has %d replicas", m.Replica, len(c.Nodes))
	}
	return nil
}

// Replay calls f for every record of the log, in order.
func (i *Inspection) Replay(f func(*consensus.Record) error) (wal.Stats, error) {
	l, err := i.Storage.Replay(f)
	if err != nil {
		return wal.Stats{}, err
	}
	stats := l.Stats()
	return stats, l.Close()
}

// Salvage calls f for every record that a damaged log still has, in order. See wal.Salvage.
func (i *Inspection) Salvage(f func(*consensus.Record)) error { return wal.Salvage(i.logOptions(), f) }
