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
	c.addSingleValues(root)

	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	if err := enc.Encode(root); err != nil {
		return nil, fmt.Errorf("cannot encode the configuration: %w", err)
	}
	return c.MarkJoining(c.MarkPasswords(out.Bytes())), enc.Close()
}

// addSingleValues adds the keys in the table of keys to a mapping.
func (c *Config) addSingleValues(root *yaml.Node) {
	// A program may have set these fields to zero, which stands for their defaults but is not valid in a file.
	effective := *c
	effective.AdminQuorum = max(c.AdminQuorum, 1)
	effective.IdempotencyRetention = c.keyLimits().WithDefaults().Retention
	effective.IdempotencyMemory = c.keyLimits().WithDefaults().Memory
	effective.Organisations = c.settings().Organisations

	misc := &yaml.Node{Kind: yaml.MappingNode}
	for _, k := range keysOf(&effective) {
		if effective.leavesOut(k.name) {
			continue
		}

		v := plain(k.kind.text())
		switch k.kind.(type) {
		case name, path, address, owners:
			v = str(v.Value)
		}
		v.LineComment = k.note

		if rest, ok := strings.CutPrefix(k.name, keyMisc+"."); ok {
			add(misc, rest, v)
		} else {
			add(root, k.name, v)
		}
	}
	add(root, keyMisc, misc)
}

// leavesOut reports whether a key is not printed, usually because its absence means something that none of its values
// would.
func (c *Config) leavesOut(name string) bool {
	switch name {
	case "depth":
		return !c.FixedDepth
	case keyLogEntries: // Release 0.11 refuses a file with this key.
		return c.LogEntries != DeleteOldest
	case rules.OwnSpacesName: // It refuses this one too.
		return c.OwnSpaces == 0
	case rules.OrganisationsName:
		return c.Organisations == ""
	case rules.RulesVersionName: // Only a file that names version 0 may found a cluster with it.
		return c.RulesVersion == 0 && c.Omits(name)
	}
	return false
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
