//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"
)

// A configFile is a parsed pbft.yaml, which the test reads and edits as an operator would by hand.
type configFile map[string]any

func readConfig(path string) (configFile, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var f map[string]any // Nested mappings are decoded with the same type as the outer one.
	if err := yaml.Unmarshal(text, &f); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

func (f configFile) write(path string) error {
	text, err := yaml.Marshal(f)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

// nodes returns the entries of the replicas. Modifying an entry modifies f.
func (f configFile) nodes() []map[string]any { return listOf[map[string]any](f["nodes"]) }

func (f configFile) admins() []string { return listOf[string](f["admins"]) }

func listOf[T any](value any) (items []T) {
	list, _ := value.([]any)
	for _, item := range list {
		typed, _ := item.(T)
		items = append(items, typed)
	}
	return items
}

// file returns the path of the file that describes the cluster after step n.
func (r *run) file(n int) string { return filepath.Join(r.dir, "files", fmt.Sprintf("%d.yaml", n)) }

func copyFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, text, 0o600)
}
