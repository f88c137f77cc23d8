package rules

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strconv"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules/v0"
)

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
	tib = 1 << 40
)

// The limits of the settings. Other packages have constants with the same values, which are
// not used here because a change to them must not change these rules.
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

// Settings are the members of a cluster and the values that they agree on. The fields have
// the same meaning as those of config.Config.
type Settings struct {
	Nodes  []Node
	Admins []string
	Epoch  uint64

	Versions    Versions
	AdminQuorum int // 0 if the settings omit it, which is equivalent to 1

	Organisations string // the canonical form of Owners

	Keys      KeyLimits
	OwnSpaces int // 0 if the settings omit it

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

// A Value is one named setting.
type Value struct{ Name, Value string }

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

// Agreed returns the values that the digest covers, in canonical form and order. These are
// all values except the addresses.
func (s *Settings) Agreed() []Value {
	values := append(NewerValues(s.Versions, s.AdminQuorum), Value{"replicas", strconv.Itoa(len(s.Nodes))})
	values = append(values, protocolLimits()...)
	for _, f := range s.fields() {
		values = append(values, Value{f.name, f.text()})
	}
	for i, n := range s.Nodes {
		if n.Key != "" {
			values = append(values, Value{nodeName(i, "key"), n.Key})
		}
	}
	if s.Epoch > 0 {
		values = append(values, Value{"epoch", strconv.FormatUint(s.Epoch, 10)})
	}
	for i, key := range s.Admins {
		values = append(values, Value{adminName(i), key})
	}
	if s.Organisations != "" {
		values = append(values, Value{OrganisationsName, s.Organisations})
	}
	values = append(values, s.Keys.Values()...)
	return append(values, s.ownSpacesValues()...)
}

// protocolLimits returns the protocol's constants that the digest covers, even though they cannot be changed.
func protocolLimits() []Value {
	return []Value{
		{"fresh_digests", strconv.Itoa(freshDigests)},
		{"max_group", strconv.Itoa(maxGroup)},
		{"max_group_bytes", v0.SizeText(maxGroupBytes)},
	}
}

// Addresses returns the hosts and ports of the replicas, in canonical form and order.
func (s *Settings) Addresses() (values []Value) {
	for i, n := range s.Nodes {
		if !n.Removed {
			values = append(values,
				Value{nodeName(i, "host"), n.Host},
				Value{nodeName(i, "port"), strconv.Itoa(n.Port)},
				Value{nodeName(i, "peer_port"), strconv.Itoa(n.PeerPort)})
		}
	}
	return values
}

// Digest returns the digest of the agreed values.
func (s *Settings) Digest(cluster crypto.ClusterID) crypto.Digest {
	values := s.Agreed()
	b := crypto.AppendU32(nil, uint32(len(values)))
	for _, v := range values {
		b = crypto.AppendString(crypto.AppendString(b, v.Name), v.Value)
	}
	return cluster.Hash(crypto.TagConfig, b)
}

// Signed reports whether clients sign their requests.
func (s *Settings) Signed() bool { return s.ClientAuth == signature }

// Window returns the distance between the low and the high watermark, in batches.
func (s *Settings) Window() int { return s.CheckpointInterval * s.WindowCheckpoints }

func nodeName(i int, key string) string { return fmt.Sprintf("nodes[%d].%s", i, key) }
func adminName(i int) string            { return fmt.Sprintf("admins[%d]", i) }

// spkiPrefix precedes the 32 bytes of an Ed25519 key in a SubjectPublicKeyInfo (RFC 8410).
const spkiPrefix = "\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00"

// KeyBytes returns the bytes of a key in validated Settings.
func KeyBytes(text string) crypto.PublicKey {
	der, _ := base64.StdEncoding.DecodeString(text) // Validation has left it in canonical form.
	return bytes.TrimPrefix(der, []byte(spkiPrefix))
}
