package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/request"
)

// Value is a name and a value that all replicas must agree on.
type Value struct{ Name, Value string }

// Agreed returns the values that determine which messages a replica accepts and what it
// executes. They must be equal at all replicas; timeouts, quotas and addresses may
// differ. A value that a later release adds is left out while it has the old behaviour, so that the
// data directories and digests of earlier ones stay valid.
func (c *Config) Agreed() []Value {
	values := []Value{ // by replicas, removed ones are meant too
		{"replicas", strconv.Itoa(len(c.Nodes))},
		{"fresh_digests", strconv.Itoa(protocol.M)},
		{"max_group", strconv.Itoa(request.MaxGroup)},
		{"max_group_bytes", bytesText(request.MaxGroupBytes)},
	}
	for _, k := range keysOf(c) {
		if k.agreed {
			values = append(values, Value{k.name, k.kind.text()})
		}
	}
	for i, n := range c.Nodes {
		if n.Key != "" {
			values = append(values, Value{keyOfNode(i), n.Key})
		}
	}
	if c.Epoch > 0 {
		values = append(values, Value{keyEpoch, strconv.FormatUint(c.Epoch, 10)})
	}
	for i, key := range c.Admins {
		values = append(values, Value{fmt.Sprintf("%s[%d]", keyAdmins, i), key})
	}
	return values
}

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
// that are not there.
func Offline(id crypto.ClusterID, agreed map[string]string) (*Config, error) {
	n, err := strconv.Atoi(agreed["replicas"])
	if err != nil || n < 1 || n > MaxNodes {
		return nil, fmt.Errorf("replicas is %q, allowed are 1 to %d", agreed["replicas"], MaxNodes)
	}
	file := map[string]any{
		keyClusterID: hex.EncodeToString(id[:]), keyEpoch: cmp.Or(agreed[keyEpoch], "0"),
		"status_budget": "1 GiB", "max_pending_bytes": "64 GiB", "client_pending_bytes": "64 GiB", // enough for any batch
	}
	for _, k := range keysOf(&Config{}) {
		if v, ok := agreed[k.name]; ok && k.agreed {
			file[k.name] = v
		}
	}
	var admins []string
	for i := range maxAdmins {
		if key, ok := agreed[fmt.Sprintf("%s[%d]", keyAdmins, i)]; ok {
			admins = append(admins, key)
		}
	}
	nodes, keyed := make([]map[string]string, n), false
	for i := range nodes {
		keyed = keyed || agreed[keyOfNode(i)] != ""
	}
	for i := range nodes {
		nodes[i] = offlineNode(agreed, i, keyed)
	}
	file[keyAdmins], file[keyNodes] = admins, nodes
	text, err := yaml.Marshal(file)
	if err != nil {
		return nil, err
	}
	c, err := Parse("agreed values", text)
	if err != nil {
		return nil, errors.New(lineNumbers.ReplaceAllString(err.Error(), "$1"))
	}
	unknown := maps.Clone(agreed)
	for _, v := range c.Agreed() {
		if agreed[v.Name] != v.Value {
			return nil, fmt.Errorf("%s is %q, this program would have %q: run the version that wrote the directory", v.Name, agreed[v.Name], v.Value)
		}
		delete(unknown, v.Name)
	}
	for _, v := range c.places() {
		if have, ok := agreed[v.Name]; ok && have != v.Value {
			return nil, fmt.Errorf("%s is %q, this program would have %q", v.Name, have, v.Value)
		}
		delete(unknown, v.Name)
	}
	if names := slices.Sorted(maps.Keys(unknown)); len(names) > 0 { // the error may be a result, on which replicas must agree
		return nil, fmt.Errorf("%s is unknown: run the version that wrote the directory", names[0])
	}
	return c, nil
}

// lineNumbers finds those of a file that nobody has seen.
var lineNumbers = regexp.MustCompile(`(agreed values):\d+| in line \d+`)

// offlineNode returns the entry of a replica for Offline. Where replicas have keys, a removed one has none.
func offlineNode(agreed map[string]string, i int, keyed bool) map[string]string {
	node := map[string]string{
		"host": cmp.Or(agreed[keyOfHost(i)], "127.0.0.1"), "port": cmp.Or(agreed[keyOfPort(i)], strconv.Itoa(1024+2*i)),
		"peer_port": cmp.Or(agreed[keyOfPeerPort(i)], strconv.Itoa(1025+2*i)),
	}
	key := agreed[keyOfNode(i)]
	switch {
	case keyed && key == "":
		return map[string]string{"removed": "true"}
	case keyed:
		node["key"] = key
	}
	return node
}
