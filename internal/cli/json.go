package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/config"
)

// JSONFlag adds the flag --json to a command, and returns a pointer to its value.
func JSONFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("json", false, "print the result as JSON (see docs/reference/scripting.md)")
}

// DryRunFlag adds the flag --dry-run to a command, and returns a pointer to its value.
func DryRunFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("dry-run", false, "check the change and show what it would do, without making it")
}

// WriteJSON writes v to w as one line of JSON, which is safe to show on a terminal.
func WriteJSON(w io.Writer, v any) error {
	e := json.NewEncoder(escape.JSON(w))
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return fmt.Errorf("standard output: %w", err)
	}
	return nil
}

// Text returns b as a string for JSON output, or nil if b is not valid UTF-8, which JSON cannot carry. The output
// should always include b in base64 as well, so that no bytes are lost.
func Text(b []byte) *string {
	if !utf8.Valid(b) {
		return nil
	}
	text := string(b)
	return &text
}

// List returns s, or an empty slice if s is nil, so that JSON output has [] rather than null.
func List[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// Settings returns a map from the name of each setting to its value, for JSON output.
func Settings(values []config.Value) map[string]string {
	byName := make(map[string]string, len(values))
	for _, v := range values {
		byName[v.Name] = v.Value
	}
	return byName
}

// KeyJSON is the output of the key commands of both programs with --json.
type KeyJSON struct {
	Key     string `json:"key"` // Key is the public key.
	File    string `json:"file"`
	Created bool   `json:"created"`
}

// AlwaysJSON adds --json to a command that always prints JSON, so that scripts can pass the flag to every command.
func AlwaysJSON(cmd *cobra.Command) {
	cmd.Flags().Bool("json", false, "has no effect, because the output is always JSON")
}
