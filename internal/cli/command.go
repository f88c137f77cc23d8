package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// ExitInvalid is the exit code of both programs for an Invalid error.
const ExitInvalid = 2

// Invalid is an error in the command line or the configuration.
type Invalid struct {
	error
	misused bool // misused is set if the error is in the command line.
}

// Unwrap returns the cause.
func (i Invalid) Unwrap() error { return i.error }

// Misused marks err as an error in the command line.
func Misused(err error) error { return Invalid{error: err, misused: true} }

// BadConfig marks err as an error in the configuration.
func BadConfig(err error) error { return Invalid{error: err, misused: false} }

// Args returns a validator that accepts between least and most arguments. what describes the expected arguments
// in the error message.
func Args(least, most int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if n := len(args); n < least || n > most {
			noun := "arguments"
			if n == 1 {
				noun = "argument"
			}
			return Misused(fmt.Errorf("%s takes %s, but got %d %s", cmd.Name(), what, n, noun))
		}
		return nil
	}
}

// NoDetachedValue refuses "--flag false" for a boolean flag, which would turn the flag on and name a file "false".
func NoDetachedValue(flag string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		for _, arg := range args {
			if value := strings.ToLower(arg); cmd.Flags().Changed(flag) && (value == "false" || value == "true") {
				return Misused(fmt.Errorf("write --%s=%s, with an equals sign; if you mean a path, write ./%s", flag, value, arg))
			}
		}
		return nil
	}
}

// Within returns the names to use for an error of the given command, so that the error points to that command's help.
func (n Names) Within(cmd *cobra.Command) Names {
	n.Self = cmd.CommandPath()
	return n
}

// Describe returns the lines that tell a user about an error. They are safe to show on a terminal.
func (n Names) Describe(err error) string {
	var b strings.Builder
	for _, line := range errorLines(err) {
		// The name of the Go client's package means nothing to the user of a command.
		fmt.Fprintf(&b, "%s: %s\n", n.Short, strings.TrimPrefix(line, "pbftclient: "))
	}
	if i := (Invalid{}); errors.As(err, &i) && i.misused {
		fmt.Fprintf(&b, "run \"%s --help\" for usage\n", n.Self)
	}
	return b.String()
}

// ReplaceFlags returns args with each flag that is a key of names replaced by the corresponding value. It
// supports the single-dash flags of the original programs, such as -id, which a GNU-style parser would treat as
// several one-letter flags.
func ReplaceFlags(args []string, names map[string]string) []string {
	out := make([]string, 0, len(args))
	for i, a := range args {
		if a == "--" {
			return append(out, args[i:]...)
		}
		old, value, hasValue := strings.Cut(a, "=")
		if long, ok := names[old]; ok {
			a = long
			if hasValue {
				a += "=" + value
			}
		}
		out = append(out, a)
	}
	return out
}

// Version returns the program's name, its module version or revision, and Go's version.
func Version(program string) string {
	info, ok := BuildInfo()
	if !ok {
		return program + ", unknown version"
	}
	return program + describeBuild(info)
}

func describeBuild(info *debug.BuildInfo) (v string) {
	if info.Main.Version != "" && info.Main.Version != "(devel)" {
		v += " " + info.Main.Version
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	if revision := settings["vcs.revision"]; revision != "" {
		v += " revision " + revision[:min(12, len(revision))]
		if settings["vcs.modified"] == "true" {
			v += " with local changes"
		}
	}

	// A server with an application of its own is another module, whose version does not name our release.
	for _, dep := range info.Deps {
		if dep.Path == modulePath {
			v += " on pbft " + versionOfBuild(*dep)
		}
	}
	return v + " " + info.GoVersion
}

// ReadInput reads the named file, or stdin if the name is "-". It stops after limit+1 bytes, which is enough for the
// caller to tell that the input is too large.
func ReadInput(name string, stdin io.Reader, limit int64) ([]byte, error) {
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }()
		stdin = f
	}
	return io.ReadAll(io.LimitReader(stdin, limit+1))
}
