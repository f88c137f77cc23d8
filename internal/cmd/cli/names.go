// Package cli holds the code that the command lines of pbft and pbftd share: program names, errors, versions,
// and the escaping of untrusted text for terminals.
package cli

import (
	"fmt"
	"path/filepath"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// Names holds the names of a program and its counterpart in the form that the user typed, so that the commands
// suggested in its output can be copied and run.
type Names struct {
	Short string // Short is the name for error messages, such as "pbftd".
	Self  string // Self is the command that started the program, such as "./pbftd" or "go run ./cmd/pbftd".
	Other string // Other is the command that starts the other program in the same way.
}

// As derives the names from arg0, the first word of the command line. self and other are the source directories
// of the two programs, as they would be passed to "go run".
func As(arg0, self, other string) Names {
	dir, file := filepath.Split(arg0)
	n := Names{Short: strings.TrimSuffix(file, ".exe"), Self: arg0, Other: dir + filepath.Base(other)}
	// The go command runs programs from a temporary directory.
	if strings.Contains(dir, string(filepath.Separator)+"go-build") {
		n.Self = GoRun("./" + self)
		n.Other = GoRun("./" + other)
	}
	return n
}

// GoRun returns the command that runs a package with this binary's build tags. With other tags, the go command would
// spend minutes on compiling again.
func GoRun(pkg string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "-tags" {
				return "go run -tags " + s.Value + " " + pkg
			}
		}
	}
	return "go run " + pkg
}

// Root sets up the parts of a root command that both programs share.
func (n Names) Root(cmd *cobra.Command, program string) {
	cmd.Use = n.Short + " " + cmd.Use
	cmd.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: n.Self}
	cmd.Version = Version(program)
	cmd.SetVersionTemplate("{{.Version}}\n")
	cmd.SilenceErrors = true
	cmd.SilenceUsage = true
	cmd.SetFlagErrorFunc(explainFlagError)
	cmd.SetHelpFunc(printHelp)
	cmd.PersistentPreRunE = refuseSecrets
}

// explainFlagError marks err as a misuse. An unknown short flag may be meant as an argument, such as a negative number.
func explainFlagError(_ *cobra.Command, err error) error {
	if strings.HasPrefix(err.Error(), "unknown shorthand flag") {
		err = fmt.Errorf(`%w (if this is an argument, put "--" before it, after all flags)`, err)
	}
	return Misused(err)
}

// Group adds commands to root, under a heading of its help.
func Group(root *cobra.Command, heading string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: heading, Title: heading + ":"})
	for _, cmd := range commands {
		cmd.GroupID = heading
	}
	root.AddCommand(commands...)
}
