package cli

import (
	"bytes"
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/internal/cluster/config"
)

// mappingOf returns the effective values of a configuration as a YAML mapping.
func mappingOf(c *config.Config) (*yaml.Node, error) {
	text, err := c.YAML()
	if err != nil {
		return nil, err
	}
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil {
		return nil, err
	}
	return doc.Content[0], nil
}

// indexOf returns the position of a key in the content of a mapping, or -1.
func indexOf(mapping *yaml.Node, key string) int {
	for i := 0; i < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return i
		}
	}
	return -1
}

// lookUp returns the value of a key in a mapping, or nil if it is missing or an empty list.
func lookUp(mapping *yaml.Node, key string) *yaml.Node {
	i := indexOf(mapping, key)
	if i < 0 || (mapping.Content[i+1].Kind == yaml.SequenceNode && len(mapping.Content[i+1].Content) == 0) {
		return nil
	}
	return mapping.Content[i+1]
}

// plainValue returns the data in a node, without its style and its comments.
func plainValue(n *yaml.Node) any {
	if n == nil {
		return nil
	}
	all := []any{n.Value}
	for _, child := range n.Content {
		all = append(all, plainValue(child))
	}
	return all
}

// ChangedKeys returns the configuration keys whose effective values differ between two configurations.
func ChangedKeys(old, next *config.Config) (keys []string, err error) {
	a, errA := mappingOf(old)
	b, errB := mappingOf(next)
	if err := cmp.Or(errA, errB); err != nil {
		return nil, err
	}
	both := slices.Concat(b.Content, a.Content)
	for i := 0; i < len(both); i += 2 {
		key := both[i].Value
		if !slices.Contains(keys, key) && !reflect.DeepEqual(plainValue(lookUp(a, key)), plainValue(lookUp(b, key))) {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// editFile returns the text of a configuration file with the given keys set to their values in next. It preserves
// everything else, including comments and the empty lines between keys.
func editFile(name string, text []byte, keys []string, next *config.Config) ([]byte, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil {
		return nil, err
	}
	values, err := mappingOf(next)
	if err != nil {
		return nil, err
	}
	if len(doc.Content) != 1 || doc.Content[0].Kind != yaml.MappingNode {
		return nil, errors.New("it is not a mapping")
	}
	root := doc.Content[0]
	keepEmptyLines(root, text)
	// A value that the file omits may be derived from a value that changes. For example, the cluster id is derived from
	// the addresses. The second pass writes such values out explicitly.
	for range 2 {
		for _, key := range keys {
			setKey(root, key, lookUp(values, key))
		}
		var out bytes.Buffer
		enc := yaml.NewEncoder(&out)
		enc.SetIndent(2)
		if err := errors.Join(enc.Encode(&doc), enc.Close()); err != nil {
			return nil, err
		}
		got, err := config.Parse(name, out.Bytes())
		if err != nil {
			return nil, err
		}
		if got.ClusterID == next.ClusterID && slices.Equal(got.Shared(), next.Shared()) {
			return out.Bytes(), nil
		}
		keys, err = ChangedKeys(got, next)
		if err != nil {
			return nil, err
		}
	}
	return nil, errors.New("its values cannot be changed one by one")
}

// keepEmptyLines makes the encoder write an empty line above each key that has one in text.
func keepEmptyLines(root *yaml.Node, text []byte) {
	lines := strings.Split(string(text), "\n")
	for i := 2; i < len(root.Content); i += 2 {
		key := root.Content[i]
		above := key.Line - 2
		for above >= 0 && above < len(lines) && strings.HasPrefix(lines[above], "#") {
			above--
		}
		if above >= 0 && above < len(lines) && strings.TrimSpace(lines[above]) == "" && root.Content[i-2].FootComment == "" {
			key.HeadComment = "\n" + key.HeadComment
		}
	}
}

// setKey sets a key of a mapping, or deletes it if value is nil.
func setKey(mapping *yaml.Node, key string, value *yaml.Node) {
	switch i := indexOf(mapping, key); {
	case i < 0 && value == nil:
	case i < 0:
		mapping.Content = append(mapping.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, value)
	case value == nil:
		mapping.Content = slices.Delete(mapping.Content, i, i+2)
	case key == "admins":
		mapping.Content[i+1] = mergeSet(mapping.Content[i+1], value)
	default:
		mapping.Content[i+1] = merge(mapping.Content[i+1], value)
	}
}

// merge returns a node with the data of next, and with the comments and the style of old.
func merge(old, next *yaml.Node) *yaml.Node {
	merged := *next
	merged.HeadComment = old.HeadComment
	merged.LineComment = old.LineComment
	merged.FootComment = old.FootComment
	if old.Kind != next.Kind || next.Kind == yaml.ScalarNode {
		return &merged
	}

	merged.Style = old.Style
	merged.Content = slices.Clone(next.Content)
	for i := range next.Content {
		if next.Kind == yaml.SequenceNode && i < len(old.Content) {
			merged.Content[i] = merge(old.Content[i], next.Content[i])
		}
		if k := indexOf(old, next.Content[i].Value); next.Kind == yaml.MappingNode && i%2 == 0 && k >= 0 {
			merged.Content[i] = old.Content[k]
			merged.Content[i+1] = merge(old.Content[k+1], next.Content[i+1])
		}
	}
	return &merged
}

// mergeSet is like merge, for a list whose comments should follow the items' values rather than their positions.
func mergeSet(old, next *yaml.Node) *yaml.Node {
	merged := merge(old, next)
	for i, item := range next.Content {
		merged.Content[i] = item
		if k := slices.IndexFunc(old.Content, func(n *yaml.Node) bool { return n.Value == item.Value }); k >= 0 {
			merged.Content[i] = old.Content[k]
		}
	}
	return merged
}
