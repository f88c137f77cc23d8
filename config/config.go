// Package config reads pbft.yaml. It sets defaults, validates values and their
// combinations, and reports errors with file, line, key and value.
//
// Replicas, clients and programs that embed a replica read the same file.
package config

import (
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
)

// MaxNodes is the largest number of replicas.
const MaxNodes = protocol.MaxReplicas

// peerPortOffset is the difference between a node's peer port and its port, if the file
// does not set the former.
const peerPortOffset = 100

// requestOverhead is an upper bound for the size of a batch with one request, without
// its operation.
const requestOverhead = 4 << 10

// Config is a validated configuration from Load or Parse. Changes to it are not
// validated again.
type Config struct {
	Nodes     []Node     // the replicas, by index
	Clients   []Endpoint // where the command line client listens for replies, by its index
	ClusterID crypto.ClusterID
	FormerIDs []crypto.ClusterID // of the clusters from whose backup this one was made, the last one first

	StateMachine string   // "log", "kv", or the name of an embedding program's application
	ClientAuth   string   // NoAuth or Signature
	Admins       []string // public keys of the administrators, who grant rights, with Signature
	Epoch        uint64   // incremented when a value changes that all replicas must agree on
	Sealed       []string // votes for the initial state of the epoch, as printed by "pbftd seal"
	ClusterState string   // NewCluster or Existing
	Durability   string   // "disk" or "memory"
	DataDir      string   // replica i uses its subdirectory i
	Listen       string   // host name or IP address that a replica listens on; empty: its host
	HistoryKeep  int      // bytes of executed batches kept on disk; All: every one

	// Joining holds the keys of the replicas that had been added, but had no vote yet, when the file
	// was written. Files of earlier releases do not name them.
	Joining []string

	// RulesVersion and AppVersion are the agreed versions of the service's execution rules and of
	// the application's. A cluster that has never raised them has version 0.
	RulesVersion uint64
	AppVersion   uint64

	// AdminQuorum is the number of distinct keys in Admins that must approve a change or a grant.
	// Zero means 1. A larger value needs version 1 of the rules.
	AdminQuorum int

	LossPercent                float64 // share of messages between replicas that is dropped for tests, 0 to 100
	RetryTimesBeforeViewChange int     // failed attempts before a client complains about the primary
	SyncInterval               time.Duration
	NetworkTimeout             time.Duration // of one HTTP call
	ViewChangeTimeout          time.Duration
	ClientRetry                time.Duration // time until a client asks every replica
	MaxDrift                   time.Duration // largest accepted difference between a proposal's time and the local clock

	CheckpointInterval int  // K, in batches
	WindowCheckpoints  int  // L/K
	Pipeline           int  // own batches in flight, at most L-K
	Depth              int  // own batches in flight above which only full ones are proposed
	FixedDepth         bool // the file sets Depth; otherwise a primary exceeds it where the replicas are far apart
	MaxBatch           int  // requests per batch
	MaxBatchBytes      int  // bytes per batch
	WindowBytes        int  // bytes of the batches of one view above the stable checkpoint

	ClientWindow       int // W, numbers of a client that may be in flight; a multiple of 64
	ReplyBytes         int // bytes of results kept per client for retries
	MaxCachedResult    int // size of the largest result that is kept there
	MaxClients         int // clients remembered; above it, the one that was idle longest is forgotten
	MaxStateBytes      int // bytes of the application's keys and values; additions above it are refused
	MaxPending         int // requests that are waiting to be ordered
	MaxPendingBytes    int // their bytes
	ClientPendingBytes int // their bytes per client
	ResultCache        int // bytes of results that this replica caches
	HistoryBytes       int // bytes of executed batches kept in memory
	StatusBudget       int // bytes sent to repair one peer per sync interval

	AllowReplyHosts []string // allowed hosts of reply URLs, beside loopback and those of Clients
	PublicHosts     []string // names by which browsers know the replicas, beside those in this file

	Notes []string // adjusted values, for the log
}

// Values of ClientAuth.
const (
	NoAuth    = "none"      // anyone who can reach a replica may send requests
	Signature = "signature" // only clients with a key and granted rights
)

// Signed reports whether clients have keys and sign their requests.
func (c *Config) Signed() bool { return c.ClientAuth == Signature }

// Values of ClusterState.
const (
	NewCluster = "new"      // replicas without data begin it, if none of them has any
	Existing   = "existing" // a replica without data waits for the state of the others
)

// Values of Durability.
const (
	Disk   = "disk"   // a replica resumes after a restart
	Memory = "memory" // a replica loses its votes in a restart
)

// diskDepth is the default of Depth with Durability Disk: while one batch waits for a
// sync, another one is executed.
const diskDepth = 2

// All is the HistoryKeep that deletes nothing.
const All = -1

// ReplicaDir returns the data directory of replica i as written in the file; LocateData
// returns its full path.
func (c *Config) ReplicaDir(i int) string { return filepath.Join(c.DataDir, strconv.Itoa(i)) }

// Node is one replica.
type Node struct {
	Host     string `yaml:"host,omitempty"`      // name or IP address to dial, and to listen on unless Config.Listen is set
	Port     int    `yaml:"port,omitempty"`      // for clients: gRPC and JSON
	PeerPort int    `yaml:"peer_port,omitempty"` // for the other replicas
	Key      string `yaml:"key,omitempty"`       // public key as written by crypto.FormatPublicKey; empty if the replicas have none

	Removed bool `yaml:"removed,omitempty"` // there is none with this index any more; all else is empty
}

// Addr returns the address for clients.
func (n Node) Addr() string { return net.JoinHostPort(n.Host, strconv.Itoa(n.Port)) }

// PeerAddr returns the address for other replicas.
func (n Node) PeerAddr() string { return net.JoinHostPort(n.Host, strconv.Itoa(n.PeerPort)) }

// Endpoint is a host and a port.
type Endpoint struct {
	Host string `yaml:"host"`
	Port int    `yaml:"port"`
}

// Addr returns host:port.
func (e Endpoint) Addr() string { return net.JoinHostPort(e.Host, strconv.Itoa(e.Port)) }

// Keyed reports whether the replicas have keys. If not, anyone who knows the
// configuration can act as any of them.
func (c *Config) Keyed() bool {
	return slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Key != "" })
}

// F returns the number of faulty replicas that the cluster tolerates.
func (c *Config) F() int { return protocol.MaxFaulty(c.Present()) }

// Window returns L, the distance between the low and the high watermark in batches.
func (c *Config) Window() int { return c.CheckpointInterval * c.WindowCheckpoints }

// MaxOperationBytes returns the size limit of an operation.
func (c *Config) MaxOperationBytes() int { return c.MaxBatchBytes - requestOverhead }
