package cli

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// versionJSON is the output of version --json.
type versionJSON struct {
	Program string `json:"program"`
	Version string `json:"version"`
	// Revision is the commit, or empty if the build has not recorded it.
	Revision        string `json:"revision"`
	Modified        bool   `json:"modified"`
	Go              string `json:"go"`
	OS              string `json:"os"`
	Arch            string `json:"arch"`
	MaxRulesVersion uint64 `json:"max_rules_version"`
}

// VersionCommand returns the command that prints the same line as --version.
func VersionCommand(program string) *cobra.Command {
	cmd := &cobra.Command{Use: "version", Short: "Print the version of this build", Args: Args(0, 0, "no arguments")}
	asJSON := JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *asJSON {
			return WriteJSON(cmd.OutOrStdout(), versionOf(program))
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), Version(program))
		return err
	}
	return cmd
}

func versionOf(program string) versionJSON {
	v := versionJSON{
		Program: program, Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH, MaxRulesVersion: rules.Latest,
	}
	info, ok := BuildInfo()
	if !ok {
		return v
	}
	if info.Main.Version != "(devel)" {
		v.Version = info.Main.Version
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Revision = s.Value
		case "vcs.modified":
			v.Modified = s.Value == "true"
		}
	}
	return v
}
