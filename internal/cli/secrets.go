package cli

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/internal/base/escape"
)

// These match the placeholders with which the help describes a flag's value.
var (
	pathValue    = regexp.MustCompile(`FILE|DIR|NEW`)
	addressValue = regexp.MustCompile(`ADDR|HOST|URL`)
)

// refuseSecrets returns an error if the command line has a private key in place of a path, or a password in an address.
// A command would take such a value apart, and its messages could quote pieces that escape.Redact cannot recognise.
func refuseSecrets(cmd *cobra.Command, args []string) (err error) {
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if err == nil && flag.Changed {
			err = RefuseSecret("--"+flag.Name, flag, flag.Value.String())
		}
	})
	if err != nil {
		return err
	}

	// Other arguments may be data to store, which can be anything.
	for i, placeholder := range strings.Fields(cmd.Use)[1:] {
		if i >= len(args) || !pathValue.MatchString(placeholder) {
			break
		}
		if err := escape.CheckPath(args[i]); err != nil {
			return Misused(err)
		}
	}
	return nil
}

// RefuseSecret returns an error if a flag takes a path or an address, and value holds a secret. source names the flag
// or the environment variable from which the value comes.
func RefuseSecret(source string, flag *pflag.Flag, value string) error {
	placeholder, _ := pflag.UnquoteUsage(flag)
	if err := escape.CheckPath(value); err != nil && pathValue.MatchString(placeholder) {
		return Misused(fmt.Errorf("%s: %w", source, err))
	}
	if !addressValue.MatchString(placeholder) {
		return nil
	}

	for address := range strings.SplitSeq(value, ",") {
		isSocket := strings.Contains(address, "unix:") || strings.Contains(address, "unixs:")
		if strings.Contains(address, "@") && !isSocket {
			return Misused(fmt.Errorf("%s: an address cannot have a user name or a password; remove them", source))
		}
	}
	return nil
}
