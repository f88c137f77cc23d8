package config

import (
	"crypto/sha256"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/rules"
)

// Value is a name and a value that all replicas must agree on.
type Value struct{ Name, Value string }

// Agreed returns the values that determine which messages a replica accepts and what it
// executes. They must be equal at all replicas; timeouts, quotas and addresses may
// differ. A value that a later release adds is left out while it has the old behaviour, so that the
// data directories and digests of earlier ones stay valid.
func (c *Config) Agreed() []Value { return valuesOf(c.settings().Agreed()) }

// Digest returns the digest of Agreed.
func (c *Config) Digest() crypto.Digest { return DigestOf(c.ClusterID, c.Agreed()) }

// DigestOf returns the digest of the values that the replicas of a cluster agree on.
func DigestOf(id crypto.ClusterID, values []Value) crypto.Digest {
	b := crypto.AppendU32(nil, uint32(len(values)))
	for _, v := range values {
		b = crypto.AppendString(b, v.Name)
		b = crypto.AppendString(b, v.Value)
	}
	return id.Hash(crypto.TagConfig, b)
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

// Offline returns a configuration with the values that replicas must agree on, by name, as a data
// directory stores them, or an epoch's settings. Local values are placeholders, and so are addresses
// that are not there. Like ParseShared, it applies the frozen rules and not those of the file.
func Offline(id crypto.ClusterID, agreed map[string]string) (*Config, error) {
	s, err := rules.ReadValues(id, agreed)
	if err != nil {
		return nil, err
	}
	return configOf(id, s), nil
}
