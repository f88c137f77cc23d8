// Package config reads the configuration file, pbft.yaml. It applies defaults, validates the values and their
// combinations, and reports each problem with its file, line, key and value.
//
// Replicas, clients and programs that embed a replica all read the same file, with [Load] or [Parse].
// docs/reference/configuration.md describes every key.
//
// The packages in the folder internal need the configuration too, and must not import anything above them. The code is
// therefore in [github.com/pbft-go/pbft/internal/cluster/config], which also documents the fields and methods.
package config

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/config"
)

type (
	// A Config holds the validated contents of a file, with its defaults applied. This lists its fields and methods:
	//
	//	go doc github.com/pbft-go/pbft/internal/cluster/config.Config
	Config = config.Config
	// A Node is one replica. It has a Host, a Port for clients, a PeerPort and a public Key, unless it is Removed.
	Node = config.Node
	// An Endpoint is the Host and the Port on which the command-line client listens for replies.
	Endpoint = config.Endpoint
	// A Value is the Name and the Value of a setting on which all replicas must agree.
	Value = config.Value
)

// These are the values of Config.ClientAuth.
const (
	NoAuth    = config.NoAuth    // anyone who can reach a replica may send requests
	Signature = config.Signature // only clients with a key and granted rights
)

// These are the values of Config.ReplyPolicy.
const (
	ReplyLoopback = config.ReplyLoopback // the listed hosts, and loopback in a local cluster without keys
	ReplyListed   = config.ReplyListed   // only the listed hosts
)

// These are the values of Config.ClusterState.
const (
	NewCluster = config.NewCluster // the cluster may still be founded (see docs/founding.md)
	Existing   = config.Existing   // a replica without data waits to receive the state from the others
)

// These are the values of Config.Durability.
const (
	Disk   = config.Disk   // a replica resumes after a restart
	Memory = config.Memory // a replica loses its votes when it restarts
)

// These are the values of Config.LogEntries.
const (
	KeepEntries  = config.KeepEntries  // the application log keeps all its entries, whatever HistoryKeep says
	DeleteOldest = config.DeleteOldest // HistoryKeep limits the entries of the application log too
)

// All is the value of Config.HistoryKeep that keeps every batch.
const All = config.All

// These are the limits on the number of replicas, and on the timeout of a view change as it doubles.
const (
	MaxNodes   = config.MaxNodes
	MaxTimeout = config.MaxTimeout
)

// Load reads and validates a file.
func Load(path string) (*Config, error) { return config.Load(path) }

// LoadForClient is like Load, but ignores the top-level keys that it does not know, so that a client works with the
// file of a newer cluster. Report them to the user, because they may be misspelt. A replica must use Load.
func LoadForClient(path string) (c *Config, ignored []string, err error) {
	return config.LoadForClient(path)
}

// Parse is like Load, for the contents of a file. Errors mention the given name.
func Parse(name string, data []byte) (*Config, error) { return config.Parse(name, data) }

// ParseShared returns the configuration of a cluster with the given settings, which are in the form of EncodeValues.
func ParseShared(id crypto.ClusterID, settings []byte) (*Config, error) {
	return config.ParseShared(id, settings)
}

// Offline returns a configuration with the given agreed values, and with placeholders for all others.
func Offline(id crypto.ClusterID, agreed map[string]string) (*Config, error) {
	return config.Offline(id, agreed)
}

// Local returns the contents of a file for four replicas on this machine.
func Local() []byte { return config.Local() }

// EncodeValues returns the canonical encoding of some settings.
func EncodeValues(values []Value) []byte { return config.EncodeValues(values) }

// DecodeValues is the inverse of EncodeValues.
func DecodeValues(b []byte) (values []Value, err error) { return config.DecodeValues(b) }

// DigestOf returns the digest of a cluster's agreed settings, by which replicas compare them.
func DigestOf(id crypto.ClusterID, values []Value) crypto.Digest { return config.DigestOf(id, values) }

// IsLoopback reports whether a host is a loopback address or localhost.
func IsLoopback(host string) bool { return config.IsLoopback(host) }
