package storage

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// nodesName is the file that records the replicas' addresses as of the last start. They are not in the marker,
// because the marker never changes.
const nodesName = "nodes.yaml"

// recordNodes writes the addresses to the file, unless it is already up to date.
func recordNodes(dir string, nodes []config.Node) error {
	if len(nodes) == 0 {
		return nil
	}

	addrs := make([]string, len(nodes))
	for i, n := range nodes {
		addrs[i] = place(n)
	}
	text, err := yaml.Marshal(addrs)
	if err != nil {
		return fmt.Errorf("addresses in the data directory: %w", err)
	}

	name := filepath.Join(dir, nodesName)
	if old, err := os.ReadFile(name); err == nil && bytes.Equal(old, text) {
		return nil
	}
	return file.WriteFileAtomic(name, text)
}

// place returns the public address of a node, with all loopback hosts normalised to "localhost".
func place(n config.Node) string {
	if config.IsLoopback(n.Host) {
		n.Host = "localhost"
	}
	return n.Addr()
}

// SameCluster returns the ID of the cluster that a replica with data directory dir and configuration c belongs to.
//
// If the configuration file names an ID, that is the answer. Otherwise c derives an ID from the addresses, which may
// have changed. If more than f replicas still have the addresses that they had at the last start, this must be the
// same cluster, because two clusters cannot share a port. The replica then continues to use the ID that is recorded
// in its directory, under which its votes were signed. A peer that reaches a different conclusion has a different ID,
// and refuses the connection.
func SameCluster(dir string, c *config.Config) (crypto.ClusterID, error) {
	m, err := readMarker(dir)
	if err != nil || m == nil || !c.Derived() {
		return c.ClusterID, err
	}
	id, err := m.cluster()
	if err != nil {
		return c.ClusterID, nil // claim will reject the marker and explain why
	}

	// If the old addresses cannot be read, the ID can be kept only by setting cluster_id in the configuration.
	text, err := os.ReadFile(filepath.Join(dir, nodesName))
	if err != nil {
		return c.ClusterID, nil
	}
	var before []string
	if yaml.Unmarshal(text, &before) != nil {
		return c.ClusterID, nil
	}

	same := 0
	for i, n := range c.Nodes {
		if i < len(before) && before[i] == place(n) {
			same++
		}
	}
	if len(before) == len(c.Nodes) && same > c.F() {
		return id, nil
	}
	return c.ClusterID, nil
}
