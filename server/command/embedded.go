package command

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/apps"
)

// MainWith runs a user's program, which contains only the given application, and returns its exit code.
func MainWith(app apps.App) int {
	platform.ForbidCoreDumps()
	p := newProgram(embeddedNames(os.Args[0], mainPackage()))
	p.title = p.names.Short
	p.apps = apps.Table{app}
	if err := checkApp(app); err != nil {
		fmt.Fprint(p.stderr, p.names.Describe(fmt.Errorf("pbftd.Main: %w", err)))
		return exitUsage
	}
	return p.main(os.Args[1:])
}

// checkApp reports a mistake in the description of a user's application before it can end up in a cluster's files.
func checkApp(app apps.App) error {
	switch {
	case app.Name == "":
		return errors.New("the application needs a Name")
	case app.New == nil || app.New() == nil:
		return errors.New("the application needs a function New that returns an instance of it")
	}
	if err := apps.CheckMethods(app.New()); err != nil {
		return err
	}
	cfg, err := config.Parse("", localConfig(app))
	if err != nil {
		return fmt.Errorf("the application's Name or Settings are not valid: %w", err)
	}
	if cfg.StateMachine != app.Name {
		return fmt.Errorf("the application's Name is %q, but its Settings make state_machine %q", app.Name, cfg.StateMachine)
	}
	return nil
}

// localConfig returns the configuration of a new cluster without keys that runs app on this machine.
func localConfig(app apps.App) []byte {
	text := fmt.Appendf(nil, "%s\n%s", config.Local(), app.YAML())
	if _, chosen := app.Settings[rules.RulesVersionName]; !chosen {
		text = fmt.Appendf(text, "%s: %d\n", rules.RulesVersionName, rules.Latest)
	}
	return text
}

// embeddedNames returns the names of a user's program, given the first word of its command line and the import path of
// its main package. The program's client is the pbft command, which need not be installed in the same directory.
func embeddedNames(arg0, mainPackage string) cli.Names {
	names := cli.As(arg0, "", "")
	if strings.HasPrefix(names.Self, "go run ") {
		names.Self = cli.GoRun(cmp.Or(mainPackage, "."))
	}
	names.Other = "pbft"
	return names
}

// mainPackage returns the import path of the program's main package, or "" if it was built from a list of files.
func mainPackage() string {
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Path == "command-line-arguments" {
		return ""
	}
	return info.Path
}
