package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Config is the configuration of the core. Durations are in ticks unless their names say otherwise.
type Config struct {
	message.Params
	Self        message.ReplicaID
	Incarnation uint32

	// First is the sequence number of the state that the epoch begins with, or 0 if it begins empty. A replica without
	// that state votes only once it has the state's certificate. Otherwise, if all replicas started without their
	// data, the cluster would begin again from nothing.
	First uint64

	// sealed reports whether an earlier epoch was begun by a seal or a restore, after the first batch.
	sealed bool

	// Current is the current epoch if it began while the cluster was running, and nil otherwise.
	Current *message.Epoch

	// File holds the encoded settings of this replica's configuration file. An epoch's proof includes them where
	// necessary, for members whose files differ.
	File []byte
	// Reconfigure returns the configuration that follows from an epoch's settings, including Sign. If Reconfigure is
	// nil, the settings cannot change.
	Reconfigure func(settings []byte) (Config, error)
	// Sign is set by Reconfigure to the signer for the new epoch. If it is nil, the previous signer is kept.
	Sign SignFunc

	// Invited reports whether the cluster may have run before this replica's data was created. Such a replica starts as
	// a learner and fetches the state, unless its log shows that it is a founder.
	Invited bool
	// SetAside reports whether the replica has set damaged data aside. Such a replica never considers itself new.
	SetAside bool

	// The following settings are local, and may differ between replicas.
	//
	// Pipeline is the maximum number of batches that the primary has in flight.
	Pipeline int
	// Depth is the number of batches in flight at which the primary starts to propose only full ones.
	Depth int
	// AutoDepth lets the primary exceed Depth where the replicas are far apart.
	AutoDepth bool
	// ClassicCommit makes this replica wait for Commits even where the rules allow the early commit.
	ClassicCommit bool
	// FirstFlight is the limit on the bytes in flight until a batch has been measured. Zero selects a default that
	// suits slow links.
	FirstFlight int
	// MaxPending and MaxPendingBytes limit the number and the total size of the pending requests from the primary's
	// own clients. A backup's clients, and each peer, get 1/N of each limit.
	MaxPending      int
	MaxPendingBytes int
	// ClientPendingBytes limits the size of the pending groups of one client, or of one name where clients have keys.
	ClientPendingBytes int
	MaxDriftUS         int64  // MaxDriftUS is the tolerated difference between clocks, in microseconds.
	Timeout            uint64 // Timeout is the initial view-change timeout T0 (view_change_timeout).
	MaxTimeout         uint64 // MaxTimeout caps the exponential backoff of the view-change timeout.
	Term               uint64 // Term is how long a primary may lead (primary_term), or 0 for no limit.
	SyncInterval       uint64 // SyncInterval is the interval between Status messages when idle.
	RetryFirst         uint64 // RetryFirst is the initial retransmission interval. The core assumes it is 100 ms.
	StatusBudget       int    // StatusBudget limits the answers to each peer, in bytes per busy interval.
	// Fresh reports whether the replica starts empty, and so must ask its peers whether it is new (storage.md
	// section 5.6).
	Fresh bool

	// Cheap, if not nil, reports whether the time that an operation takes depends only on its size.
	Cheap func(operation []byte) bool
	// Overtakes, if not nil, reports whether an operation is so quick that it may pass its client's expensive ones.
	Overtakes func(operation []byte) bool

	// Nonce is a random value that identifies this replica's next incarnation if it has to rejoin. If it is 0, the
	// replica never asks to rejoin. It also seeds the nonces of the pace check.
	Nonce uint64
	// SignGroup signs a request to rejoin the way a client would, using the replica's key.
	SignGroup func(signed []byte) []byte
}

// allowsEarlyCommit reports whether any replica may commit early in this epoch. All replicas must then protect such
// batches, whatever their own ClassicCommit says.
func (c *Config) allowsEarlyCommit() bool { return c.RulesVersion >= rules.EarlyCommitSince }

// Validate checks the number of replicas, Self, the windows, the pipeline and the main intervals.
func (c *Config) Validate() error {
	switch n := len(c.Members(c.Current)); {
	case n != 1 && n < 4:
		return fmt.Errorf("%d replicas cannot tolerate a fault: use 1 to try things out, or at least 4", n)
	case c.N > protocol.MaxReplicas:
		return fmt.Errorf("there are %d replicas, but a cluster can have at most %d", c.N, protocol.MaxReplicas)
	case int(c.Self) >= c.N:
		return fmt.Errorf("the replica index is %d, but must be between 0 and %d", c.Self, c.N-1)
	case c.Interval < 1 || c.Window < 2*c.Interval || c.Window%c.Interval != 0:
		return fmt.Errorf("the window is %d batches, but must be a multiple of the checkpoint interval %d, and at least "+
			"twice as large",
			c.Window, c.Interval)
	case c.ClientWindow < 64 || c.ClientWindow%64 != 0:
		return fmt.Errorf("client window must be a positive multiple of 64, got %d", c.ClientWindow)
	case c.Pipeline < 1 || c.Depth < 1 || uint64(c.Pipeline) > c.Window-c.Interval:
		return fmt.Errorf("the pipeline is %d and the depth %d, but both must be at least 1, and the pipeline at most %d",
			c.Pipeline, c.Depth, c.Window-c.Interval)
	case c.Timeout < 4 || c.SyncInterval < 1 || c.RetryFirst < 1:
		return fmt.Errorf("the timeout (%d ticks), the sync interval (%d) or the first retry (%d) is too short",
			c.Timeout, c.SyncInterval, c.RetryFirst)
	}
	return nil
}
