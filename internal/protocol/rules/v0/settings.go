package v0

import (
	"fmt"
	"strconv"
)

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
	tib = 1 << 40
)

// The limits of version 0.
const (
	maxReplicas   = 64
	maxAdmins     = 64
	maxPort       = 65535
	maxEpoch      = 1_000_000_000
	adminIDs      = 1024 // the number of client ids reserved for administrators
	freshDigests  = 2
	maxGroup      = 256
	maxGroupBytes = 256 * kib
	minBatchBytes = maxGroupBytes + 4*kib
)

// The values of ClientAuth.
const (
	noAuth    = "none"
	signature = "signature"
)

// Settings are the members of a cluster and the values that they agree on.
type Settings struct {
	Nodes  []Node
	Admins []string
	Epoch  uint64

	StateMachine       string
	ClientAuth         string
	CheckpointInterval int
	WindowCheckpoints  int
	MaxBatch           int
	MaxBatchBytes      int
	WindowBytes        int
	ClientWindow       int
	ReplyBytes         int
	MaxCachedResult    int
	MaxClients         int
	MaxStateBytes      int
}

// A Node is one replica. If it was removed, all other fields are empty.
type Node struct {
	Host     string
	Port     int
	PeerPort int
	Key      string // empty if the replicas have no keys
	Removed  bool
}

// A setting is one named value.
type setting struct{ name, value string }

// defaults returns the values that stand in for missing ones. Settings with a missing value are always refused, but
// the defaults determine which reason is given.
func defaults() *Settings {
	return &Settings{
		StateMachine: "log", ClientAuth: noAuth, CheckpointInterval: 128, WindowCheckpoints: 4,
		MaxBatch: 8192, MaxBatchBytes: mib, WindowBytes: 256 * mib, ClientWindow: 1024,
		ReplyBytes: 64 * kib, MaxCachedResult: 4 * kib, MaxClients: 10000, MaxStateBytes: gib,
	}
}

// A field is a setting that must appear exactly once in any valid settings.
type field struct {
	name string
	kind
}

// fields returns the fields of s in the order in which they are hashed.
func (s *Settings) fields() []field {
	return []field{
		{"state_machine", identifier{&s.StateMachine}},
		{"client_auth", authentication{&s.ClientAuth}},
		{"ckpt_interval", integer{1, 4096, 1, &s.CheckpointInterval}},
		{"window_checkpoints", integer{2, 64, 1, &s.WindowCheckpoints}},
		{"max_batch", integer{maxGroup, 1 << 20, 1, &s.MaxBatch}},
		{"max_batch_bytes", size{minBatchBytes, 64 * mib, &s.MaxBatchBytes}},
		{"window_bytes", size{2 * minBatchBytes, 64 * gib, &s.WindowBytes}},
		{"client_window", integer{64, 1 << 16, 64, &s.ClientWindow}},
		{"reply_bytes", size{kib, 16 * mib, &s.ReplyBytes}},
		{"max_cached_result", size{64, 16 * mib, &s.MaxCachedResult}},
		{"max_clients", integer{1, 1_000_000, 1, &s.MaxClients}},
		{"max_state_bytes", size{mib, tib, &s.MaxStateBytes}},
	}
}

// agreed returns the values that the digest covers, in canonical form and order. These are
// all values except the addresses.
func (s *Settings) agreed() []setting {
	values := []setting{{"replicas", strconv.Itoa(len(s.Nodes))}}
	values = append(values, protocolLimits()...)
	for _, f := range s.fields() {
		values = append(values, setting{f.name, f.text()})
	}
	for i, n := range s.Nodes {
		if n.Key != "" {
			values = append(values, setting{nodeName(i, "key"), n.Key})
		}
	}
	if s.Epoch > 0 {
		values = append(values, setting{"epoch", strconv.FormatUint(s.Epoch, 10)})
	}
	for i, key := range s.Admins {
		values = append(values, setting{adminName(i), key})
	}
	return values
}

// protocolLimits returns the protocol's constants that the digest covers, even though they cannot be changed.
func protocolLimits() []setting {
	return []setting{
		{"fresh_digests", strconv.Itoa(freshDigests)},
		{"max_group", strconv.Itoa(maxGroup)},
		{"max_group_bytes", SizeText(maxGroupBytes)},
	}
}

// addresses returns the hosts and ports of the replicas, in canonical form and order.
func (s *Settings) addresses() (values []setting) {
	for i, n := range s.Nodes {
		if !n.Removed {
			values = append(values,
				setting{nodeName(i, "host"), n.Host},
				setting{nodeName(i, "port"), strconv.Itoa(n.Port)},
				setting{nodeName(i, "peer_port"), strconv.Itoa(n.PeerPort)})
		}
	}
	return values
}

// Signed reports whether clients sign their requests.
func (s *Settings) Signed() bool { return s.ClientAuth == signature }

// Window returns the distance between the low and the high watermark, in batches.
func (s *Settings) Window() int { return s.CheckpointInterval * s.WindowCheckpoints }

func nodeName(i int, key string) string { return fmt.Sprintf("nodes[%d].%s", i, key) }
func adminName(i int) string            { return fmt.Sprintf("admins[%d]", i) }
