// Package config implements the public package of that name, which reads pbft.yaml. It applies defaults, validates the
// values and their combinations, and reports each problem with its file, line, key and value.
//
// Replicas, clients and programs that embed a replica all read the same file, with [Load] or [Parse].
// docs/reference/configuration.md describes every key.
//
// Some values must be the same on all replicas; [Config.Agreed] lists them. Together with the replicas' addresses,
// they make up the shared values ([Config.Shared]), which an administrator can change while the cluster runs. All
// other values are local to one replica or client.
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

// MaxNodes is the maximum number of replicas.
const MaxNodes = protocol.MaxReplicas

// peerPortOffset is added to a node's port to get its default peer port.
const peerPortOffset = 100

// requestOverhead is an upper bound on the size, in bytes, of a batch with a single request, not counting the
// operation itself.
const requestOverhead = 4 << 10

// Config is a validated configuration, as returned by Load or Parse. Later changes to its fields are not validated. A
// Config may be shared between goroutines as long as none of them modifies it.
type Config struct {
	// File is the path that was loaded, or empty. A replica keeps a note of its disk beside it.
	File string

	// Nodes lists the replicas by index, including those that have been removed.
	Nodes []Node
	// Clients lists, by client index, the addresses on which the command-line client listens for replies.
	Clients []Endpoint
	// ClusterID identifies the cluster. If the file does not set it, it is derived from the addresses in Nodes.
	ClusterID crypto.ClusterID
	// FormerIDs holds the ids of the clusters from whose backups this one descends, most recent first.
	FormerIDs []crypto.ClusterID

	// StateMachine names the application: "log", "kv", or one that an embedding program provides.
	StateMachine string
	// ClientAuth is NoAuth or Signature.
	ClientAuth string
	// Admins holds the public keys of the administrators, who grant rights to clients. It may be set only if ClientAuth is
	// Signature.
	Admins []string
	// Epoch is the epoch that begins with this file. It is incremented when the cluster is stopped and sealed in order
	// to change an agreed value.
	Epoch uint64
	// Sealed holds the votes for the initial state of the epoch, as written by "pbftd recover finish".
	Sealed []string
	// ClusterState is NewCluster or Existing.
	ClusterState string
	// Durability is Disk or Memory.
	Durability string
	// DataDir is the data directory. Replica i uses the subdirectory named i.
	DataDir string
	// Listen is the host name or IP address that a replica listens on. If it is empty, the replica's Host is used.
	Listen string
	// HistoryKeep is the number of bytes of executed batches to keep on disk, or All. See [Config.HistoryLimit].
	HistoryKeep int
	// LogEntries is KeepEntries or DeleteOldest.
	LogEntries string

	// Joining holds the keys of the replicas that had been added but could not vote yet when the file was written. Files
	// written by earlier releases do not list them.
	Joining []string

	// RulesVersion and AppVersion are the agreed versions of the service's execution rules and of the application's
	// rules. A file without rules_version stands for the rules of the earliest clusters, but never founds a cluster with
	// those (docs/reference/configuration.md).
	RulesVersion uint64
	AppVersion   uint64

	// AdminQuorum is the number of distinct keys in Admins that must approve a change or a grant.
	// Zero means 1. A larger value needs version 1 of the rules.
	AdminQuorum int

	// Organisations says who holds which replicas and administrators, as in "north=0,KEY south=1,KEY". Entries for
	// members that no longer exist are ignored. It needs version 3 of the rules.
	Organisations string

	// OwnSpaces is the quota, in bytes, of the space that each organisation gets when the cluster is founded, or when it
	// joins. Zero means that they get none. Any other value needs version 10 of the rules.
	OwnSpaces int

	// LossPercent is the percentage of messages between replicas to drop, from 0 to 100. It is meant for testing.
	LossPercent float64
	// RetryTimesBeforeViewChange is the number of failed attempts after which a client complains about the primary.
	RetryTimesBeforeViewChange int
	// PrimaryTerm is how long a primary leads before the next replica takes over, or 0 for no limit.
	PrimaryTerm time.Duration
	// ClassicCommit is set if early_commit is off, so that this replica waits for all three phases of every batch.
	ClassicCommit bool
	// SyncInterval is the time between two status messages from an idle replica.
	SyncInterval time.Duration
	// NetworkTimeout is the timeout of a single HTTP call.
	NetworkTimeout time.Duration
	// ViewChangeTimeout is how long replicas wait without progress before they replace the primary.
	ViewChangeTimeout time.Duration
	// ClientRetry is the minimum time that a client waits for an answer before it sends the request to every replica.
	ClientRetry time.Duration
	// MaxDrift is the largest accepted difference between a proposal's timestamp and the local clock.
	MaxDrift time.Duration

	// CheckpointInterval is the number of batches between checkpoints, called K in protocol.md.
	CheckpointInterval int
	// WindowCheckpoints is the size of the window L, measured in checkpoint intervals.
	WindowCheckpoints int
	// Pipeline is the maximum number of batches that a primary may have in flight. It is at most L-K.
	Pipeline int
	// Depth limits partial batches: once this many batches are in flight, the primary proposes only full ones.
	Depth int
	// FixedDepth is true if the file sets Depth. Otherwise the primary may exceed Depth when the replicas are far apart.
	FixedDepth bool
	// MaxBatch is the maximum number of requests in a batch.
	MaxBatch int
	// MaxBatchBytes is the maximum size of a batch, in bytes.
	MaxBatchBytes int
	// WindowBytes is the maximum total size, in bytes, of one view's batches above the stable checkpoint.
	WindowBytes int

	// ClientWindow is the number of requests that one client may have in flight, called W in protocol.md. It is a
	// multiple of 64.
	ClientWindow int
	// ReplyBytes is the number of bytes of results that are kept for each client, in case it retries.
	ReplyBytes int
	// MaxCachedResult is the size, in bytes, of the largest result that is kept for retries.
	MaxCachedResult int
	// MaxClients is the number of clients that the cluster remembers. Beyond that, it forgets the client that has been
	// idle the longest.
	MaxClients int
	// MaxStateBytes is the maximum total size of the application's keys and values. Writes that would exceed it are
	// refused.
	MaxStateBytes int
	// IdempotencyRetention is how long an idempotency key is remembered, in whole seconds, and IdempotencyMemory is the
	// number of bytes that all keys may take up. Zero means the default. Other values need version 7 of the rules.
	IdempotencyRetention time.Duration
	IdempotencyMemory    int
	// MaxPending is the maximum number of requests that may be waiting to be ordered.
	MaxPending int
	// MaxPendingBytes is the maximum total size of the waiting requests.
	MaxPendingBytes int
	// ClientPendingBytes is the maximum total size of one client's waiting requests.
	ClientPendingBytes int
	// ResultCache is the size, in bytes, of this replica's cache of recent results.
	ResultCache int
	// HistoryBytes is the number of bytes of executed batches to keep in memory.
	HistoryBytes int
	// StatusBudget is the number of bytes that may be retransmitted to one peer in each SyncInterval.
	StatusBudget int

	// AllowReplyHosts lists the hosts that reply URLs may name, in addition to the hosts in Clients.
	AllowReplyHosts []string
	// ReplyPolicy is ReplyLoopback or ReplyListed. It matters only to a cluster without keys on loopback addresses.
	ReplyPolicy string
	// HadPasswords is set if the data comes from an etcd that required passwords, so that proxies must do so too.
	HadPasswords bool
	// PublicHosts lists the names by which replicas and proxies may be called, in addition to the hosts in the file.
	PublicHosts []string

	// Notes describes the values that were adjusted during validation. It is meant for the log.
	Notes []string

	// omitted maps each single-valued key that the file lacks to the value that it got instead.
	omitted map[string]string
}

// Values of ClientAuth.
const (
	NoAuth    = "none"      // anyone who can reach a replica may send requests
	Signature = "signature" // only clients with a key and granted rights
)

// Signed reports whether clients have keys and sign their requests.
func (c *Config) Signed() bool { return c.ClientAuth == Signature }

// Values of ReplyPolicy.
const (
	ReplyLoopback = "loopback" // replies go to the listed hosts, and in a local cluster without keys to loopback
	ReplyListed   = "listed"   // replies go only to the listed hosts
)

// Values of ClusterState.
const (
	NewCluster = "new"      // the cluster may still be founded (see docs/founding.md)
	Existing   = "existing" // a replica without data waits to receive the state from the others
)

// Values of Durability.
const (
	Disk   = "disk"   // a replica resumes after a restart
	Memory = "memory" // a replica loses its votes when it restarts
)

// diskDepth is the default Depth when Durability is Disk. It lets one batch be executed while another waits for the
// disk to sync.
const diskDepth = 2

// All is the value of HistoryKeep that keeps the entire history.
const All = -1

// ReplicaDir returns the data directory of replica i as written in the file; LocateData
// returns its full path.
func (c *Config) ReplicaDir(i int) string { return filepath.Join(c.DataDir, strconv.Itoa(i)) }

// Node describes one replica.
type Node struct {
	// Host is the name or IP address to dial. The replica also listens on it, unless Config.Listen is set.
	Host string `yaml:"host,omitempty"`
	// Port is the port on which the replica serves clients, over both gRPC and JSON.
	Port int `yaml:"port,omitempty"`
	// PeerPort is the port on which it serves the other replicas.
	PeerPort int `yaml:"peer_port,omitempty"`
	// Key is the replica's public key in the format of crypto.FormatPublicKey, or empty if the replicas have no keys.
	Key string `yaml:"key,omitempty"`

	// Removed is true if the replica with this index has been removed. All other fields are then empty.
	Removed bool `yaml:"removed,omitempty"`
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
func (c *Config) F() int { return protocol.MaxFaulty(c.NumReplicas()) }

// Window returns L, the distance between the low and the high watermark in batches.
func (c *Config) Window() int { return c.CheckpointInterval * c.WindowCheckpoints }

// MaxOperationBytes returns the maximum size of an operation, in bytes.
func (c *Config) MaxOperationBytes() int { return c.MaxBatchBytes - requestOverhead }
