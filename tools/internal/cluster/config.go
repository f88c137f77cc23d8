//go:build linux

package cluster

import (
	"fmt"
	"maps"
	"os"
	"time"

	"go.yaml.in/yaml/v3"
)

// A Config is a parsed pbft.yaml, which a tool reads and edits as an operator would by hand.
type Config map[string]any

// ReadConfig reads a configuration file, and then applies settings, which are pieces of YAML. If a key occurs more than
// once, the last value wins.
func ReadConfig(path string, settings ...string) (Config, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	f := Config{}
	for _, piece := range append([]string{string(text)}, settings...) {
		var values map[string]any // Nested mappings are decoded with the same type as the outer one.
		if err := yaml.Unmarshal([]byte(piece), &values); err != nil {
			return nil, fmt.Errorf("%s: %.100q: %w", path, piece, err)
		}
		maps.Copy(f, values)
	}
	return f, nil
}

// Write writes the configuration to a file. The previous release founds a cluster only until a date in a comment, so
// the file gets one.
func (f Config) Write(path string) error {
	text, err := yaml.Marshal(f)
	if err != nil {
		return err
	}

	lastDay := time.Now().AddDate(0, 0, 7).Format(time.DateOnly)
	text = fmt.Appendf(text, "# may be founded until: %s\n", lastDay)
	return os.WriteFile(path, text, 0o644)
}

// Nodes returns the entries of the replicas. Modifying an entry modifies f.
func (f Config) Nodes() []map[string]any { return ListOf[map[string]any](f["nodes"]) }

// ListOf returns the items of a list in a Config.
func ListOf[T any](value any) (items []T) {
	list, _ := value.([]any)
	for _, item := range list {
		typed, _ := item.(T)
		items = append(items, typed)
	}
	return items
}
