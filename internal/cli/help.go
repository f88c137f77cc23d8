package cli

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

// closingNotes matches the start of the part of a command's description that is printed after the flags.
var closingNotes = regexp.MustCompile(`\n\n(Notes|Examples|Exit codes)`)

// printHelp prints a command's help. Readers look for the commands and the flags first, so the notes, the examples and
// the exit codes come last.
func printHelp(cmd *cobra.Command, _ []string) {
	intro := strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short))
	notes := ""
	if at := closingNotes.FindStringIndex(intro); at != nil {
		intro, notes = intro[:at[0]], intro[at[0]:]
	}

	usage := strings.TrimSpace(cmd.UsageString())
	if strings.Contains(cmd.Use, "COMMAND") { // Cobra adds a line that would only say the same again.
		usage = strings.Replace(usage, "\n  "+cmd.CommandPath()+" [command]", "", 1)
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s\n\n%s%s\n", intro, usage, notes)
}

// Example formats the field Example of a command. Each argument holds what follows the program's name on one line.
func (n Names) Example(lines ...string) string {
	return "  " + n.Self + " " + strings.Join(lines, "\n  "+n.Self+" ")
}

// Examples formats lines for the help that can be pasted into a shell. Each example consists of a command's arguments
// and a description. The description gets a line of its own, because zsh takes a comment for further arguments.
func (n Names) Examples(examples [][2]string) string {
	var b strings.Builder
	for _, x := range examples {
		fmt.Fprintf(&b, "\n\nTo %s:\n  %s %s", x[1], n.Self, x[0])
	}
	return b.String()
}
