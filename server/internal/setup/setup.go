// Package setup derives from a configuration what is needed to open a replica's data: the settings of the core, the
// engine and the storage, the replica's private key, and the certificate of the epoch's first state. A running replica
// and the offline operations both use it, so that they read a data directory in the same way, and report its faults in
// the same words.
package setup

import (
	"crypto/ed25519"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// Tick is the duration of one tick of the core's clock.
const Tick = 10 * time.Millisecond

func ticks(d time.Duration) uint64 { return uint64(max((d+Tick-1)/Tick, 1)) }

// Params returns the values that all replicas share. For the configuration of a later epoch, the result must equal that
// of settledParams.
func Params(c *config.Config) message.Params {
	all, _ := Admins(c) // This call and the next cannot fail, because the configuration has been validated.
	members, _ := memberKeys(c)
	keys := make([][ed25519.PublicKeySize]byte, len(all))
	for i := range all {
		copy(keys[i][:], all[i])
	}
	return message.Params{
		Cluster: c.ClusterID, Epoch: c.Epoch, N: len(c.Nodes),
		Interval: uint64(c.CheckpointInterval), Window: uint64(c.Window()),
		Limits: Limits(c), WindowBytes: c.WindowBytes, ClientWindow: c.ClientWindow,
		RejoinPauseUS: rules.RejoinPause.Microseconds(), MaxCachedResult: c.MaxCachedResult, ReplyBytes: c.ReplyBytes,
		MaxClients: c.MaxClients, MaxStateBytes: c.MaxStateBytes,
		IdempotencySeconds: int(c.IdempotencyRetention.Seconds()), IdempotencyMemory: c.IdempotencyMemory,
		Admins: keys, ConfigDigest: c.Digest(), Keys: members,
		RulesVersion: c.RulesVersion, AppVersion: c.AppVersion, AdminQuorum: max(c.AdminQuorum, 1),
		Settle: readSettings(rules.Fixed{Cluster: c.ClusterID, StateMachine: c.StateMachine,
			ClientAuth: c.ClientAuth, Epoch: c.Epoch}),
	}
}

// Engine returns the configuration of the engine.
func Engine(c *config.Config, index int) execution.Config {
	return execution.Config{
		Params: Params(c), Self: message.ReplicaID(index), Agreed: config.EncodeValues(c.Agreed()),
		HistoryBytes: c.HistoryBytes, ResultCache: c.ResultCache, SaveBytes: protocol.SaveBytes(c.HistoryBytes),
		HistoryKeep: int64(c.HistoryLimit()), // config.All is negative, which to the engine also means "keep everything"
	}
}

// Core returns the part of the core's configuration that follows from c alone.
func Core(c *config.Config, index int) consensus.Config {
	return consensus.Config{
		Params: Params(c), Self: message.ReplicaID(index), Incarnation: incarnation,
		Pipeline: c.Pipeline, Depth: c.Depth, AutoDepth: !c.FixedDepth, ClassicCommit: c.ClassicCommit,
		MaxPending: c.MaxPending, MaxPendingBytes: c.MaxPendingBytes, ClientPendingBytes: c.ClientPendingBytes,
		MaxDriftUS: c.MaxDrift.Microseconds(), Timeout: ticks(c.ViewChangeTimeout), MaxTimeout: ticks(config.MaxTimeout),
		SyncInterval: ticks(c.SyncInterval), RetryFirst: ticks(100 * time.Millisecond),
		StatusBudget: c.StatusBudget, Term: uint64(c.PrimaryTerm.Microseconds() / consensus.TickUS),
		Reconfigure: func(settings []byte) (consensus.Config, error) { // A running replica overrides this function.
			next, err := c.WithShared(settings)
			if err != nil {
				return consensus.Config{}, err
			}
			return Core(next, index), nil
		},
	}
}

// Limits returns the limits on a batch.
func Limits(c *config.Config) message.Limits {
	return message.Limits{
		MaxBatch:      c.MaxBatch,
		MaxBatchBytes: c.MaxBatchBytes,
		Signed:        c.Signed(),
		Programs:      rules.RunsPrograms(c.StateMachine, c.RulesVersion),
		OrderedReads:  c.RulesVersion >= rules.OrderedReadsSince,

		IdempotencyKeys: c.RulesVersion >= rules.KeysSince,
	}
}

// memberKeys returns the public keys of all replicas by index, with nil for removed ones.
func memberKeys(c *config.Config) (keys []crypto.PublicKey, err error) {
	for i, node := range c.Nodes {
		if node.Removed {
			keys = append(keys, nil)
			continue
		}
		key := crypto.DevelopmentSigner(c.ClusterID, i).Public()
		if node.Key != "" {
			key, err = crypto.ParsePublicKey(node.Key)
			if err != nil {
				return nil, fmt.Errorf("nodes[%d].key is %w", i, err)
			}
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// Admins returns the public keys of the administrators that a configuration lists.
func Admins(c *config.Config) (all []crypto.PublicKey, err error) {
	for i, line := range c.Admins {
		key, err := crypto.ParsePublicKey(line)
		if err != nil {
			return nil, fmt.Errorf("admins[%d] is %w", i, err)
		}
		all = append(all, key)
	}
	return all, nil
}

// Members returns the replicas that vote in an epoch. If e is nil, that is every replica that c lists.
func Members(c *config.Config, e *message.Epoch) (members []int) {
	for i, n := range c.Nodes {
		if !n.Removed && e.Incarnation(i).Number > 0 {
			members = append(members, i)
		}
	}
	return members
}

// CheckPlace returns an error unless index is that of a current replica in the configuration file.
func CheckPlace(file *config.Config, index int) error {
	const newerFile = "if the replica was added since the file was written, " +
		"use the file that \"pbft member list --file\" prints"
	switch {
	case index < 0 || index >= len(file.Nodes):
		return fmt.Errorf("replica index %d is out of range: the configuration has nodes 0 to %d; %s",
			index, len(file.Nodes)-1, newerFile)
	case file.Nodes[index].Removed:
		return fmt.Errorf("replica %d was removed, according to nodes[%d] in the configuration; %s", index, index, newerFile)
	}
	return nil
}

// incarnation is the number that is written to the marker file of every data directory. Later incarnations are recorded
// in the log.
const incarnation = message.FirstIncarnation

// Identity returns the identity of a replica's data directory, given the configuration that the data begins with.
func Identity(cluster crypto.ClusterID, index int, first *config.Config) *storage.Identity {
	return &storage.Identity{Cluster: cluster, Replica: index, Incarnation: incarnation, Agreed: first.Agreed()}
}
