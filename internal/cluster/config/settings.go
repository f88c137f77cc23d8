package config

import (
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// The values that replicas share are replicated state, so package rules defines their canonical form and decides
// which of them are valid. This file converts between rules.Settings and Config. It does no validation, because
// settings that the rules have accepted must never fail here, however strict the checks on the configuration file
// become.

// settings returns the shared values of c.
func (c *Config) settings() *rules.Settings {
	s := &rules.Settings{
		Admins:             c.Admins,
		AdminQuorum:        c.AdminQuorum,
		Organisations:      c.Organisations,
		Epoch:              c.Epoch,
		Versions:           c.versions(),
		StateMachine:       c.StateMachine,
		ClientAuth:         c.ClientAuth,
		CheckpointInterval: c.CheckpointInterval,
		WindowCheckpoints:  c.WindowCheckpoints,
		MaxBatch:           c.MaxBatch,
		MaxBatchBytes:      c.MaxBatchBytes,
		WindowBytes:        c.WindowBytes,
		ClientWindow:       c.ClientWindow,
		ReplyBytes:         c.ReplyBytes,
		MaxCachedResult:    c.MaxCachedResult,
		MaxClients:         c.MaxClients,
		MaxStateBytes:      c.MaxStateBytes,
		Keys:               c.keyLimits(),
		OwnSpaces:          c.OwnSpaces,
	}
	for _, n := range c.Nodes {
		s.Nodes = append(s.Nodes, rules.Node(n))
	}
	s.Organisations = s.Owners().String()
	return s
}

// adopt replaces the shared values of c with those of s, except for Epoch, which keeps its value from the file.
func (c *Config) adopt(s *rules.Settings) {
	c.Nodes = make([]Node, len(s.Nodes))
	for i, n := range s.Nodes {
		c.Nodes[i] = Node(n)
	}
	c.Admins = s.Admins
	c.AdminQuorum = max(s.AdminQuorum, 1)
	c.RulesVersion = s.Versions.Rules
	c.AppVersion = s.Versions.App
	c.Organisations = s.Organisations
	c.StateMachine = s.StateMachine
	c.ClientAuth = s.ClientAuth
	c.CheckpointInterval = s.CheckpointInterval
	c.WindowCheckpoints = s.WindowCheckpoints
	c.MaxBatch = s.MaxBatch
	c.MaxBatchBytes = s.MaxBatchBytes
	c.WindowBytes = s.WindowBytes
	c.ClientWindow = s.ClientWindow
	c.ReplyBytes = s.ReplyBytes
	c.MaxCachedResult = s.MaxCachedResult
	c.MaxClients = s.MaxClients
	c.MaxStateBytes = s.MaxStateBytes
	c.OwnSpaces = s.OwnSpaces
	c.IdempotencyRetention = s.Keys.WithDefaults().Retention
	c.IdempotencyMemory = s.Keys.WithDefaults().Memory
}

// configOf returns a configuration with the given settings. Its local values are the
// defaults, except that its queues have room for any batch.
func configOf(id crypto.ClusterID, s *rules.Settings) *Config {
	c := defaults()
	c.adopt(s)
	c.ClusterID = id
	c.Epoch = s.Epoch
	c.liftLocalLimits()
	(&parser{config: c}).lowerPipeline()
	return c
}

// liftLocalLimits makes the local queues large enough for any shared values.
func (c *Config) liftLocalLimits() {
	const plenty = min(64*gib, math.MaxInt)
	c.StatusBudget = gib
	c.MaxPendingBytes = plenty
	c.ClientPendingBytes = plenty
}

func valuesOf(from []rules.Value) []Value {
	values := make([]Value, len(from))
	for i, v := range from {
		values[i] = Value(v)
	}
	return values
}
