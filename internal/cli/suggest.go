package cli

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// synonyms maps the words that users bring from etcdctl and the shell to the commands that do the same here.
var synonyms = map[string][]string{
	"del":      {"delete", "remove"},
	"delete":   {"remove"},
	"endpoint": {"status"},
	"health":   {"status"},
	"ls":       {"list"},
	"rm":       {"delete", "remove"},
	"set":      {"put"},
	"snapshot": {"backup"},
	"watch":    {"mirror"},
}

// Suggest improves the error of a command line that has a misspelt command or flag, and returns any other error
// unchanged. cmd is the command that cobra has chosen, so no command needs code of its own for this.
func Suggest(cmd *cobra.Command, err error) error {
	if invalid, ok := errors.AsType[Invalid](err); !ok || !invalid.misused {
		return err
	}

	// A misspelt command comes first, because it makes all the flags of the intended one unknown too.
	if args := cmd.Flags().Args(); len(args) > 0 && cmd.HasAvailableSubCommands() {
		if meant := similarCommands(cmd, args[0]); len(meant) > 0 {
			return Misused(fmt.Errorf("unknown command %q; %s", args[0], didYouMean(meant)))
		}
		if err := cmd.ValidateArgs(args); err != nil {
			return err
		}
	}

	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if meant := similarFlags(cmd, unknown); len(meant) > 0 {
			return Misused(fmt.Errorf("%w; %s", err, didYouMean(meant)))
		}
	}
	return err
}

// similarCommands returns the commands below cmd that the user may have meant by word.
func similarCommands(cmd *cobra.Command, word string) []string {
	var names, equivalent, nested []string
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() && sub.Name() != "help" {
			continue
		}
		if sub.Name() == word { // The word is right, so cobra has passed it over for another reason.
			return nil
		}

		names = append(names, sub.Name())
		if slices.Contains(synonyms[word], sub.Name()) {
			equivalent = append(equivalent, sub.Name())
		}
		for _, below := range sub.Commands() {
			if below.IsAvailableCommand() && below.Name() == word {
				nested = append(nested, sub.Name()+" "+word)
			}
		}
	}

	if exact := slices.Concat(equivalent, nested); len(exact) > 0 {
		return exact
	}
	return nearest(word, names)
}

// similarFlags returns the flags of cmd that the user may have meant by an unknown one.
func similarFlags(cmd *cobra.Command, unknown *pflag.NotExistError) []string {
	word := unknown.GetSpecifiedName()
	if letters := unknown.GetSpecifiedShortnames(); letters != "" { // This may be a long flag with only one dash.
		word, _, _ = strings.Cut(letters, "=")
	}

	var names []string
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if !flag.Hidden {
			names = append(names, flag.Name)
		}
	})

	meant := nearest(word, names)
	for i, name := range meant {
		meant[i] = "--" + name
	}
	return meant
}

// nearest returns the names that are the fewest slips away from word, unless even those are too far away.
// An abbreviation counts as one slip.
func nearest(word string, names []string) []string {
	const shortestAbbreviation, longWord = 3, 6

	// Two slips would turn many short words into unrelated ones, such as "demo" into "dump".
	word = strings.ToLower(word)
	most := 1
	if len(word) >= longWord {
		most = 2
	}

	var best []string
	for _, name := range names {
		n := slips(word, name)
		if len(word) >= shortestAbbreviation && strings.HasPrefix(name, word) {
			n = min(n, 1)
		}

		if n < most {
			most = n
			best = nil
		}
		if n == most {
			best = append(best, name)
		}
	}
	return best
}

// slips counts the letters that must be added, dropped, replaced or swapped with a neighbour to turn a into b.
// Cobra's own measure counts a swap twice, although it is the commonest typo, and is not available for flags.
func slips(a, b string) int {
	d := make([][]int, len(a)+1) // d[i][j] is the result for a[:i] and b[:j].
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			case i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-2][j-2])
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
			}
		}
	}
	return d[len(a)][len(b)]
}

func didYouMean(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = strconv.Quote(name)
	}
	return "did you mean " + strings.Join(quoted, " or ") + "?"
}
