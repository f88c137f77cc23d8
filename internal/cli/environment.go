package cli

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"
)

// EnvName returns the name of the environment variable that stands in for a flag, such as PBFT_DATA_DIR for data-dir.
func EnvName(flag string) string {
	return "PBFT_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// MentionEnv adds the environment variables of the named flags to their help texts.
func MentionEnv(fs *pflag.FlagSet, flags ...string) {
	for _, name := range flags {
		fs.Lookup(name).Usage += " [$" + EnvName(name) + "]"
	}
}

// ReadEnv sets each of the named flags from its environment variable, as if it had been given on the command line.
// The command line takes precedence, whether it is parsed before or after the call. An empty variable counts as unset.
func ReadEnv(fs *pflag.FlagSet, flags ...string) error {
	for _, name := range flags {
		value := os.Getenv(EnvName(name))
		if value == "" || fs.Changed(name) {
			continue
		}
		if err := fs.Set(name, value); err != nil {
			return Misused(fmt.Errorf("%s must be a valid value for --%s, got %q", EnvName(name), name, value))
		}

		// The flag is set first, so that a caller that ignores the error does not fall back to a default key.
		if err := RefuseSecret(EnvName(name), fs.Lookup(name), value); err != nil {
			return err
		}
	}
	return nil
}
