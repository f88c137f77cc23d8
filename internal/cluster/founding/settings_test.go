package founding

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/config"
)

func TestEveryKeyHasAFirstDefault(t *testing.T) {
	defaults, err := currentDefaults()
	noError(t, err)
	for name, value := range defaults {
		if _, ok := firstDefaults[name]; !ok && !slices.Contains(identity, name) {
			t.Errorf("firstDefaults lacks %q: %q", name, value)
		}
	}
}

// The test plays a release that has changed the default of history_keep from 2 GiB to the present one.
func TestANewDefaultDoesNotChangeTheSettingsOfAFile(t *testing.T) {
	defaults, err := currentDefaults()
	noError(t, err)
	first := firstDefaults["history_keep"]
	firstDefaults["history_keep"] = "2 GiB"
	defer func() { firstDefaults["history_keep"] = first }()

	for line, want := range map[string][]config.Value{
		"":                    nil,
		"history_keep: 2 GiB": nil,
		"history_keep: " + defaults["history_keep"]: {{Name: "history_keep", Value: defaults["history_keep"]}},
	} {
		c, err := config.Parse("test", []byte("nodes: [{host: localhost, port: 1}]\n"+line))
		noError(t, err)
		got, err := Settings(c)
		noError(t, err)
		if !slices.Equal(got, want) {
			t.Errorf("with %q, the settings are %v, want %v", line, got, want)
		}
	}
}
