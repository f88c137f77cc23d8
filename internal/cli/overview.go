package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// overviewWidth is the width of a standard terminal.
const overviewWidth = 80

// An Overview is what a program prints for --help. It names every command and flag, but explains only those that a new
// team needs. "help all" prints the root command's full help.
type Overview struct {
	Intro string
	Main  []string // Main names the commands to explain, in order. It may name some that the program lacks.
	Flags []string // Flags names the flags to explain.
	Notes string   // Notes follow the flags.
}

// Install makes the overview the help of root, which must already have all its commands.
func (o Overview) Install(root *cobra.Command) {
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if cmd != root {
			printHelp(cmd, args)
			return
		}
		fmt.Fprint(cmd.OutOrStdout(), o.text(root))
	})

	// A help topic would be a command too, so that "pbftd all" would succeed instead of being refused.
	root.InitDefaultHelpCmd()
	for _, help := range root.Commands() {
		if help.Name() != "help" {
			continue
		}
		aboutCommand := help.Run
		help.Run = func(cmd *cobra.Command, args []string) {
			if !slices.Equal(args, []string{"all"}) {
				aboutCommand(cmd, args)
				return
			}
			root.InitDefaultHelpFlag()
			root.InitDefaultVersionFlag()
			printHelp(root, nil)
		}
	}
}

func (o Overview) text(root *cobra.Command) string {
	self := root.CommandPath()
	parts := []string{
		o.Intro,
		"Usage:\n  " + root.UseLine(),
		"Main commands:" + table(o.mainRows(root)),
		"Other commands:" + table(o.others(root)),
		"Flags:" + o.flags(root),
		o.Notes,
		fmt.Sprintf("\"%[1]s COMMAND --help\" explains a command.\n"+
			"\"%[1]s help all\" describes all commands and flags, and lists the exit codes.", self),
	}
	if !strings.Contains(root.Use, "COMMAND") {
		parts[1] += "\n  " + self + " COMMAND [flags]"
	}
	return strings.Join(parts, "\n\n") + "\n"
}

// mainRows returns a row for each main command.
func (o Overview) mainRows(root *cobra.Command) (rows [][2]string) {
	for _, name := range o.Main {
		for _, cmd := range root.Commands() {
			if cmd.Name() == name {
				rows = append(rows, [2]string{name, cmd.Short})
			}
		}
	}
	return rows
}

// others returns a row for each group, with the names of its remaining commands.
func (o Overview) others(root *cobra.Command) (rows [][2]string) {
	ungrouped := &cobra.Group{Title: "This program:"}
	for _, group := range append(slices.Clone(root.Groups()), ungrouped) {
		var names []string
		for _, cmd := range root.Commands() {
			listed := cmd.IsAvailableCommand() || cmd.Name() == "help"
			if listed && cmd.GroupID == group.ID && !slices.Contains(o.Main, cmd.Name()) {
				names = append(names, cmd.Name())
			}
		}
		if len(names) > 0 {
			rows = append(rows, [2]string{group.Title, strings.Join(names, ", ")})
		}
	}
	return rows
}

// flags explains the chosen flags, and names the rest.
func (o Overview) flags(root *cobra.Command) string {
	var rows [][2]string
	var rest []string
	root.Flags().VisitAll(func(flag *pflag.Flag) {
		name := "--" + flag.Name
		if flag.Shorthand != "" {
			name = "-" + flag.Shorthand + ", " + name
		}

		switch {
		case flag.Hidden:
		case slices.Contains(o.Flags, flag.Name):
			value, usage := pflag.UnquoteUsage(flag)
			if flag.Value.Type() == "string" && flag.DefValue != "" {
				usage += fmt.Sprintf(" (default %q)", flag.DefValue)
			}
			rows = append(rows, [2]string{strings.TrimSpace(name + " " + value), usage})
		default:
			rest = append(rest, otherFlag(flag))
		}
	})
	return table(rows) + "\n\nOther flags:\n  " + wrap(strings.Split(strings.Join(rest, ",\n"), "\n"), 2)
}

// otherFlag returns a flag's name, followed by its short form or its original spelling.
func otherFlag(flag *pflag.Flag) string {
	short := flag.Shorthand
	if _, original, ok := strings.Cut(flag.Usage, "(also -"); ok {
		short, _, _ = strings.Cut(original, ")")
	}
	if short == "" {
		return "--" + flag.Name
	}
	return fmt.Sprintf("--%s (-%s)", flag.Name, short)
}

// table aligns two columns, and wraps the second. Each row begins with a newline.
func table(rows [][2]string) string {
	width := 0
	for _, row := range rows {
		width = max(width, len(row[0]))
	}

	var b strings.Builder
	for _, row := range rows {
		fmt.Fprintf(&b, "\n  %-*s  %s", width, row[0], wrap(strings.Fields(row[1]), width+4))
	}
	return b.String()
}

// wrap joins words into lines, all of which begin in the given column.
func wrap(words []string, column int) string {
	var lines []string
	for _, word := range words {
		last := len(lines) - 1
		if last >= 0 && column+len(lines[last])+1+len(word) <= overviewWidth {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return strings.Join(lines, "\n"+strings.Repeat(" ", column))
}
