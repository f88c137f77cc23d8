package config

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// YAML returns the effective configuration, including defaults and derived values.
// Parsing the result yields the same configuration.
func (c *Config) YAML() ([]byte, error) {
	root := &yaml.Node{Kind: yaml.MappingNode}
	digest := c.Digest()
	root.HeadComment = fmt.Sprintf("replicas: %d, of which %d may be faulty\nconfig_digest: %s",
		c.NumReplicas(), c.F(), digest.Hex())
	add(root, keyClusterID, str(hex.EncodeToString(c.ClusterID[:])))
	if len(c.FormerIDs) > 0 {
		former := make([]string, len(c.FormerIDs))
		for i, id := range c.FormerIDs {
			former[i] = hex.EncodeToString(id[:])
		}
		add(root, keyFormerIDs, list(former))
	}
	add(root, keyNodes, list(c.Nodes))
	if len(c.Clients) > 0 {
		add(root, keyClients, list(c.Clients))
	}
	if c.Epoch > 0 {
		add(root, keyEpoch, plain(strconv.FormatUint(c.Epoch, 10)))
		add(root, keySealed, list(c.Sealed))
	}
	if len(c.Admins) > 0 {
		add(root, keyAdmins, list(c.Admins))
	}
	add(root, keyReplyHosts, list(c.AllowReplyHosts))
	add(root, keyPublicHosts, list(c.PublicHosts))
	misc := &yaml.Node{Kind: yaml.MappingNode}
	for _, k := range keysOf(c) {
		if k.name == "depth" && !c.FixedDepth {
			continue // Writing the key would set FixedDepth when the file is read back.
		}
		v := plain(k.kind.text())
		switch k.kind.(type) {
		case name, path, address:
			v = str(v.Value)
		case owners:
			if v = str(c.settings().Organisations); v.Value == "" {
				continue
			}
		case version, optOut:
			if v.Value == k.defaultValue {
				continue // Earlier releases do not know the key, and must be able to read the file.
			}
		}
		if (k.name == rules.AdminQuorumName && c.AdminQuorum <= 1) || (k.name == keyReplyPolicy && v.Value != ReplyListed) {
			continue // Earlier releases do not know these keys either.
		}
		if c.omitsKeyLimit(k.name) {
			continue // Nor do they know these.
		}
		v.LineComment = k.note
		if rest, ok := strings.CutPrefix(k.name, keyMisc+"."); ok {
			add(misc, rest, v)
		} else {
			add(root, k.name, v)
		}
	}
	add(root, keyMisc, misc)
	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	if err := enc.Encode(root); err != nil {
		return nil, fmt.Errorf("cannot encode the configuration: %w", err)
	}
	return c.markFounding(c.MarkJoining(out.Bytes())), enc.Close()
}

// list returns a YAML list with one line per item.
func list[T any](items []T) *yaml.Node {
	n := &yaml.Node{}
	_ = n.Encode(items) // strings and numbers can always be encoded
	for _, item := range n.Content {
		item.Style |= yaml.FlowStyle
	}
	return n
}

// plain returns an unquoted scalar. str returns one that is quoted if YAML would otherwise not read it as a string.
func plain(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: s} }
func str(s string) *yaml.Node   { return &yaml.Node{Kind: yaml.ScalarNode, Value: s, Tag: "!!str"} }

func add(m *yaml.Node, name string, v *yaml.Node) {
	m.Content = append(m.Content, str(name), v)
}
