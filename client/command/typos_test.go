//go:build !quick

package command

import (
	"strings"
	"testing"
)

func TestATypoGetsASuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"stauts":               `unknown command "stauts"; did you mean "status"?`,
		"stauts --json":        `unknown command "stauts"; did you mean "status"?`,
		"-c other.yaml STATUS": `did you mean "status"?`,
		"gte colour":           `did you mean "get"?`,
		"prop":                 `did you mean "proposals"?`,
		"hlep":                 `did you mean "help"?`,
		"snapshot save file":   `did you mean "backup"?`,
		"set":                  `did you mean "put" or "member set" or "space set"?`,
		"members list":         `did you mean "member"?`,
		"member lsit":          `did you mean "list"?`,
		"org ls":               `did you mean "list"?`,
		"space remvoe a":       `did you mean "remove"?`,
		"backup verfy file":    `did you mean "verify"?`,
		"backup file --histry": `unknown flag: --histry; did you mean "--history"?`,
		"status -json":         `did you mean "--json"?`,
		"status --confg=x":     `did you mean "--config"?`,
		"grant a --dry_run":    `did you mean "--dry-run"?`,
		"serve --orign x":      `did you mean "--origin"?`,

		// These resemble nothing.
		"frobnicate --json":   `unknown command "frobnicate"`,
		"status --frobnicate": "unknown flag: --frobnicate",
	} {
		b := newTestbed("")
		b.want(t, exitUsage, strings.Fields(line)...)
		if got := b.stderr.String(); !strings.Contains(got, want+"\n") {
			t.Errorf("%s: got %q, want a line that ends with %q", line, got, want)
		}
	}
}
