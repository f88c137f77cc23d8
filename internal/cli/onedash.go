package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// DoubleDashes adds the second dash to long flags that have only one, if args select a command that takes etcd's flags.
// etcd accepts both forms, whereas a GNU-style parser would read -cert-file as -c ert-file.
func DoubleDashes(root *cobra.Command, args []string) []string {
	cmd, _, err := root.Find(args)
	if err != nil || cmd.Flag("listen-client-urls") == nil {
		return args
	}

	args = slices.Clone(args)
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		if !strings.HasPrefix(args[i], "-") {
			continue
		}
		name, _, hasValue := strings.Cut(strings.TrimLeft(args[i], "-"), "=")

		var flag *pflag.Flag
		if len(name) == 1 {
			flag = cmd.Flags().ShorthandLookup(name)
		} else if flag = cmd.Flag(name); flag != nil && !strings.HasPrefix(args[i], "--") {
			args[i] = "-" + args[i]
		}

		if flag != nil && flag.NoOptDefVal == "" && !hasValue {
			i++ // The next word is a value, even if it looks like a flag.
		}
	}
	return args
}
