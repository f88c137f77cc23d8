package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// A process has no part in an epoch if its replica was removed, was given a key that the process lacks, or has moved to
// another address. The process may still be the only one that holds the proof of that epoch, so it keeps running until
// the others have the proof too. The same applies after a restart.

// leaveTimeout bounds how long a departing process waits for the members to learn of the change.
const leaveTimeout = 10 * time.Minute

// ErrLeft matches the error that Run returns when the replica has stopped gracefully because a membership change has
// given its place to another key or address.
var ErrLeft = errors.New("the replica has left its cluster")

// RemovedError reports that a replica is no longer a member of its cluster.
type RemovedError struct {
	Index int
	Epoch uint64
}

func (e *RemovedError) Error() string {
	return fmt.Sprintf("replica %d was removed from its cluster: "+
		"it has not been a member since epoch %d, and its data may be deleted", e.Index, e.Epoch)
}

// A departure is the reason why a process has no part in an epoch.
type departure struct {
	error
	epoch uint64
	final bool   // final is false if the replica has only moved, and can be started again.
	key   string // key is the public key that the process was using.
	idle  bool   // idle is set if the process has not voted.
}

func (d *departure) Unwrap() error { return d.error }

// Is makes a departure match ErrLeft.
func (d *departure) Is(target error) bool { return target == ErrLeft }

// MovedBeforeVoting reports whether the replica has only moved, and the process learned that before it cast any vote.
func (d *departure) MovedBeforeVoting() bool { return !d.final && d.idle }

// An exit records that this process has left its cluster.
type exit struct {
	removed         chan struct{} // removed is closed once departure is set.
	departure       *departure
	leftBeforeStart bool // leftBeforeStart is set if the data already showed the departure.
}

// depart records a departure, and reports whether it is the first. Only New and the event loop call it.
func (e *exit) depart(d *departure) (first bool) {
	if e.departure != nil {
		return false
	}
	e.departure = d
	close(e.removed)
	return true
}

// departureFrom returns why this process has no part in an epoch with the given configuration, or nil
// if it has one.
func (r *Replica) departureFrom(c *config.Config, epoch uint64) *departure {
	i := r.o.Index
	known := r.known.Cluster()
	if epoch < known.Epoch() {
		return nil // The core is about to enter a later epoch, and that one decides.
	}

	depart := func(final bool, why error) *departure {
		d := &departure{error: why, epoch: epoch, final: final, idle: r.disk != nil && r.founder.joined.Load() == 0}
		if r.key != nil {
			d.key = setup.PublicLine(r.key)
		}
		return d
	}

	if i >= len(c.Nodes) || c.Nodes[i].Removed {
		return depart(true, &RemovedError{Index: i, Epoch: epoch})
	}
	if key, err := r.keyFor(c); err != nil && r.isRetired(key) {
		return depart(true, fmt.Errorf("%s holds a retired key, and replica %d uses %s as of epoch %d: "+
			"if this host was replaced, destroy that file; otherwise put the new key there",
			r.o.KeyFile, i, c.Nodes[i].Key, epoch))
	}
	if to, moved := r.movedTo(known); moved {
		return depart(false, fmt.Errorf("replica %d has moved from %s (peers: %s) to %s (peers: %s) by epoch %d: "+
			"start it again on that host, "+
			"with its data or with the file that \"pbft member list --file\" prints",
			i, r.place.Addr, r.place.PeerAddr, to.Addr, to.PeerAddr, epoch))
	}
	return nil
}

// checkRetired returns the reason for the departure d if it is final and the data directory records that the others
// already have the proof. Otherwise it returns nil.
func (r *Replica) checkRetired(d *departure) error {
	if d.final && r.dir != "" && storage.Retired(r.dir, d.epoch) {
		return d.error
	}
	return nil
}

// leave ends this process's part in the cluster. From now on it only offers the proof.
func (r *Replica) leave(m *message.EpochStart, d *departure) error {
	text := d.Error()
	r.reason.Store(&text)

	// The transport must know the epoch before depart wakes Run, which would otherwise find the previous one handed over.
	err := r.transport.Load().Leave(m)
	if r.depart(d) {
		r.log.Info("this replica stops once the others know of the change", "epoch", m.Number(), "reason", text)
	}
	return err
}

// finishLeaving waits until the others have the proof, and returns the error for Run to return. Being removed while
// running is not a failure, so in that case it returns nil.
func (r *Replica) finishLeaving(ctx context.Context) error {
	handedOver := r.transport.Load().HandedOver
	poll(leaveTimeout, func() bool { return ctx.Err() != nil || handedOver() })

	// The departure may be out of date: a replica with a new configuration file cannot tell an old proof from the latest.
	known := r.known.Cluster()
	i := r.o.Index
	replicas := known.Replicas()
	keyIsCurrent := r.departure.key != "" && i < len(replicas) && replicas[i].Key == r.departure.key
	if r.departure.final && keyIsCurrent {
		return fmt.Errorf("replica %d was not a member in epoch %d, but is a member again in epoch %d: start it again",
			i, r.departure.epoch, known.Epoch())
	}

	// The mark makes later starts fail at once, so it must not be written while the others may still need the proof.
	if handedOver() && r.departure.final && r.dir != "" {
		if err := storage.MarkRetired(r.dir, known.Epoch()); err != nil {
			r.log.Warn("cannot record that this replica has left", "err", err)
		}
	}

	if r.leftBeforeStart { // The process should not have been started.
		return r.departure.error
	}
	if _, removed := errors.AsType[*RemovedError](r.departure); removed {
		return nil
	}
	return r.departure
}
