//go:build !quick

package command

import (
	"os"
	"testing"

	"github.com/spf13/pflag"
)

// The tests of this package must never use the files of a cluster that the developer's shell points to.
func init() {
	for _, name := range []string{"PBFT_CONFIG", "PBFT_KEY"} {
		_ = os.Unsetenv(name) // Unsetenv cannot fail for these names.
	}
}

func TestTheEnvironmentSuppliesFlagsThatAreNotGiven(t *testing.T) {
	t.Setenv("PBFT_CONFIG", "/etc/pbft/pbft.yaml")
	t.Setenv("PBFT_KEY", "alice.pem")
	var o options
	fs := pflag.NewFlagSet("pbft", pflag.ContinueOnError)
	o.define(fs)
	if err := fs.Parse([]string{"--key", "bob.pem"}); err != nil {
		t.Fatal(err)
	}
	if o.config != "/etc/pbft/pbft.yaml" || o.key != "bob.pem" {
		t.Errorf("got the configuration %s and the key %s, want /etc/pbft/pbft.yaml and bob.pem", o.config, o.key)
	}
}
