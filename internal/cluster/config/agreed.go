package config

import (
	"crypto/sha256"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Value is a named setting that all replicas must agree on.
type Value struct{ Name, Value string }

// Agreed returns the values that determine which messages a replica accepts and what it executes. They must be the
// same on all replicas, whereas timeouts, quotas and addresses may differ. A value that was introduced by a later
// release is omitted as long as it selects the old behaviour, so that the data directories and digests of earlier
// releases remain valid.
func (c *Config) Agreed() []Value { return valuesOf(c.settings().Agreed()) }

// Digest returns the digest of Agreed.
func (c *Config) Digest() crypto.Digest { return DigestOf(c.ClusterID, c.Agreed()) }

// DigestOf returns the digest of the values that the replicas of a cluster agree on.
func DigestOf(id crypto.ClusterID, values []Value) crypto.Digest {
	return id.Hash(crypto.TagConfig, EncodeValues(values))
}

// clusterIDOf derives a cluster id from the replicas' addresses, in order.
func clusterIDOf(nodes []Node) crypto.ClusterID {
	b := crypto.AppendU32(nil, uint32(len(nodes)))
	for _, n := range nodes {
		b = crypto.AppendString(b, n.Host)
		b = crypto.AppendU16(b, uint16(n.Port))
		b = crypto.AppendU16(b, uint16(n.PeerPort))
	}
	return sha256.Sum256(b)
}

// Derived reports whether the cluster id is the one derived from Nodes.
func (c *Config) Derived() bool { return c.ClusterID == clusterIDOf(c.Nodes) }

// Offline builds a configuration from the agreed values, given by name as they are stored in a data directory or in
// an epoch's settings. Local values and any missing addresses are filled with placeholders. Like ParseShared, it
// validates the values by the frozen rules of execution, not by the rules for configuration files.
func Offline(id crypto.ClusterID, agreed map[string]string) (*Config, error) {
	s, err := rules.ReadValues(id, agreed)
	if err != nil {
		return nil, explainRefusal(agreed, err)
	}
	return configOf(id, s), nil
}
