package config

import (
	"fmt"
	"strconv"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Package rules decides whether shared values are valid. Its messages are part of the replicated state, so their
// wording is frozen. When the rules refuse values, this file runs them through the checks of a configuration file to
// obtain the message that the user would get for the same mistake there. It never changes the verdict.

// readShared decodes and validates encoded shared values.
func readShared(id crypto.ClusterID, settings []byte) (*rules.Settings, error) {
	s, refusal := rules.Read(id, settings)
	if refusal == nil {
		return s, nil
	}
	values, err := DecodeValues(settings)
	if err != nil {
		return nil, err
	}
	byName := make(map[string]string, len(values))
	for _, v := range values {
		if _, duplicate := byName[v.Name]; duplicate {
			return nil, fmt.Errorf("the settings contain %.*q more than once", maxShown, v.Name)
		}
		byName[v.Name] = v.Value
	}
	return nil, explainRefusal(byName, refusal)
}

// explainRefusal returns the error to show for values that the rules have refused. It returns the refusal unchanged if
// the values are for a newer version of the rules, or if they break a rule that does not apply to files.
func explainRefusal(values map[string]string, refusal error) error {
	version, _ := strconv.ParseUint(values[rules.RulesVersionName], 10, 64) // A missing version is version 0.
	if version > rules.Latest {
		return refusal
	}
	n, err := strconv.Atoi(values["replicas"])
	if err != nil || n < 1 || n > MaxNodes {
		return fmt.Errorf("the number of replicas must be between 1 and %d, got %.*q",
			MaxNodes, maxShown, values["replicas"])
	}
	p := &parser{lines: map[string]int{}, config: defaults()}
	p.config.liftLocalLimits()
	p.read(asFile(values, n))
	if len(p.errs) > 0 {
		return p.problems()
	}
	return refusal
}

// asFile arranges the shared values of a cluster of n replicas as they would appear in a configuration file.
func asFile(values map[string]string, n int) *yaml.Node {
	root := &yaml.Node{Kind: yaml.MappingNode}
	nodes := &yaml.Node{Kind: yaml.SequenceNode}
	admins := &yaml.Node{Kind: yaml.SequenceNode}
	for i := range n {
		nodes.Content = append(nodes.Content, asNode(values, i))
	}
	for i := 0; values[keyOfAdmin(i)] != ""; i++ {
		admins.Content = append(admins.Content, plain(values[keyOfAdmin(i)]))
	}
	add(root, keyNodes, nodes)
	add(root, keyAdmins, admins)
	for _, k := range keysOf(&Config{}) {
		if value, ok := values[k.name]; ok && k.agreed {
			add(root, k.name, plain(value))
		}
	}
	markPresent(root)
	return root
}

// asNode returns the entry of replica i. The values in a data directory have no addresses, so missing ones are
// replaced by placeholders.
func asNode(values map[string]string, i int) *yaml.Node {
	entry := &yaml.Node{Kind: yaml.MappingNode}
	prefix := fmt.Sprintf("%s[%d].", keyNodes, i)
	key := values[prefix+"key"]
	if key == "" && hasReplicaKeys(values) {
		add(entry, "removed", plain("true"))
		return entry
	}
	for _, v := range []Value{{"host", fmt.Sprintf("replica-%d", i)}, {"port", "1"}, {"peer_port", "2"}, {"key", ""}} {
		if given, ok := values[prefix+v.Name]; ok {
			add(entry, v.Name, plain(given))
		} else if v.Value != "" {
			add(entry, v.Name, plain(v.Value))
		}
	}
	return entry
}

func hasReplicaKeys(values map[string]string) bool {
	for i := range MaxNodes {
		if values[keyOfNode(i)] != "" {
			return true
		}
	}
	return false
}

// markPresent gives every node a line number, because the parser takes line 0 to mean that a key was left out.
func markPresent(n *yaml.Node) {
	n.Line = 1
	for _, child := range n.Content {
		markPresent(child)
	}
}
