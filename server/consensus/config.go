package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// Config is the configuration of the core. Times are in ticks.
type Config struct {
	message.Params
	Self        message.ReplicaID
	Incarnation uint32

	// First is the last number of the state that the epoch begins with, or 0 if it begins empty. A
	// replica without that state takes part only once it has the state's certificate. Otherwise
	// replicas that all start without their data would begin again from nothing.
	First uint64

	// Current is the present epoch if it began while the cluster ran, else nil.
	Current *message.Epoch

	// File has the settings that the configuration file stands for, for members with another file.
	File []byte
	// Reconfigure returns the configuration that follows from an epoch's settings, with Sign; nil: they
	// never change.
	Reconfigure func(settings []byte) (Config, error)
	Sign        SignFunc // nil: that of the epoch before

	// Invited replicas know that their cluster ran before their data began: they start as learners, and
	// fetch the state.
	Invited bool
	// SetAside reports that the replica had data, which was damaged. It never takes itself for new.
	SetAside bool

	// Only for this replica.
	Pipeline           int  // own batches in flight
	Depth              int  // own batches in flight above which only full ones are proposed
	AutoDepth          bool // Depth is exceeded where the replicas are far apart
	FirstFlight        int  // bytes of own batches in flight before anything is measured; 0: enough for thin links
	MaxPending         int  // pending requests of this replica's clients
	MaxPendingBytes    int
	ClientPendingBytes int
	MaxDriftUS         int64
	Timeout            uint64 // T0, view_change_timeout
	MaxTimeout         uint64 // T_max, the upper bound of the exponential backoff
	SyncInterval       uint64 // between two Status messages when idle
	RetryFirst         uint64 // distance of the first retransmissions (100 ms)
	StatusBudget       int    // bytes per peer and SyncInterval
	Fresh              bool   // the replica starts empty and must ask its peers whether it is new (5.6)

	// For a replica that lost its votes. Without a nonce it does not ask to rejoin.
	Nonce     uint64                     // random, of its next incarnation
	SignGroup func(signed []byte) []byte // signs as a client does, with the replica's key
}

// Validate returns an error for the first value that cannot work.
func (c *Config) Validate() error {
	switch n := len(c.Members(c.Current)); {
	case n != 1 && n < 4:
		return fmt.Errorf("%d replicas tolerate no fault: use 1 to try things out, or at least 4", n)
	case c.N > protocol.MaxReplicas:
		return fmt.Errorf("%d replicas, the most allowed is %d", c.N, protocol.MaxReplicas)
	case int(c.Self) >= c.N:
		return fmt.Errorf("replica index %d, allowed are 0 to %d", c.Self, c.N-1)
	case c.Interval < 1 || c.Window < 2*c.Interval || c.Window%c.Interval != 0:
		return fmt.Errorf("window of %d batches, must be a multiple of the checkpoint interval %d and at least twice it", c.Window, c.Interval)
	case c.ClientWindow < 64 || c.ClientWindow%64 != 0:
		return fmt.Errorf("client window %d, must be a positive multiple of 64", c.ClientWindow)
	case c.Pipeline < 1 || c.Depth < 1 || uint64(c.Pipeline) > c.Window-c.Interval:
		return fmt.Errorf("pipeline %d and depth %d, must be at least 1, and pipeline at most %d", c.Pipeline, c.Depth, c.Window-c.Interval)
	case c.Timeout < 4 || c.SyncInterval < 1 || c.RetryFirst < 1:
		return fmt.Errorf("timeout %d, sync interval %d, first retry %d ticks: too short", c.Timeout, c.SyncInterval, c.RetryFirst)
	}
	return nil
}
