// Package cli holds the code that the command lines of pbft and pbftd share: program names, errors, versions,
// and the escaping of untrusted text for terminals.
package cli

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/internal/base/platform"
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
	if platform.Windows && !isGoRun(arg0) {
		arg0 = shorten(arg0)
	}

	dir, file := filepath.Split(arg0)
	n := Names{Short: strings.TrimSuffix(file, ".exe"), Self: arg0, Other: dir + filepath.Base(other)}
	if isGoRun(arg0) {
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

// isGoRun reports whether path is in one of the temporary directories from which the go command runs binaries.
func isGoRun(path string) bool {
	return strings.Contains(filepath.Dir(path), string(filepath.Separator)+"go-build")
}

// shorten returns a command's bare name if that finds it, and otherwise its path from the working directory if it is
// inside. PowerShell replaces what the user typed with the full path, which often contains a space, and no way of
// quoting a command's name works in both of Windows' shells.
func shorten(path string) string {
	name := filepath.Base(path)
	if found, err := exec.LookPath(name); err == nil && strings.EqualFold(found, path) {
		return name
	}

	here, _ := os.Getwd() // On failure, a full path stays as it is.
	if inside, err := filepath.Rel(here, path); err == nil && filepath.IsLocal(inside) {
		return "." + string(filepath.Separator) + inside
	}
	return path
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
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok && unknown.GetSpecifiedShortnames() != "" {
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
