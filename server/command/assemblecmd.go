package command

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func (p *program) assembleCommand() *cobra.Command {
	var dir string
	var settings []string
	cmd := &cobra.Command{
		Use:   "assemble FILE...",
		Short: "Build the configuration of a new cluster from the organisations' descriptions",
		Long: `assemble reads the descriptions that "` + p.names.Self + ` describe" has printed at each
organisation, including this one, and writes ` + defaultConfig + ` and ` + certificates + `. The
files may come in any order, and may be saved emails or chats that contain one or more
descriptions. A FILE of - means standard input. Nothing is overwritten.

The founders must agree on the application, because it can never change. Name it with
--set state_machine=NAME, unless this server has only one.

Under kv and etcd, each organisation gets the space NAME/, which only its own clients may
write, so every description needs a name. The quotas add up to half of the room, unless
--set own_spaces=SIZE chooses another. With --set own_spaces=off, there are no spaces,
and every client can change every key.

Every organisation gets one replica and one administrator, and a change needs a quorum
of the administrators. The same descriptions and settings always give the same
configuration, so each organisation can run assemble for itself. It prints a fingerprint,
which all must compare before they start their replicas. The replicas then wait until a
quorum of the administrators has run "pbft found".`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Misused(errors.New("assemble needs the files with the descriptions of all organisations"))
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error { return p.assemble(dir, args, settings) },
	}
	cmd.Flags().StringVar(&dir, "dir", ".", "the `DIR` that holds this organisation's keys, and receives the new files")
	cmd.Flags().StringArrayVar(&settings, "set", nil,
		"a `KEY=VALUE` of the configuration, such as state_machine=kv; may be repeated")
	return cmd
}

func (p *program) assemble(dir string, files, assignments []string) error {
	settings, err := parseSettings(assignments)
	if err != nil {
		return cli.Misused(err)
	}
	if err := p.chooseApp(settings); err != nil {
		return cli.Misused(err)
	}
	p.addAppSettings(settings)

	var all []*founding.Description
	var errs []error
	for _, file := range files {
		some, err := p.readDescriptions(file)
		all = append(all, some...)
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return cli.BadConfig(err)
	}
	c, err := founding.Assemble(founding.Merge(all), settings)
	if err != nil {
		return cli.BadConfig(err)
	}
	if err := p.checkProgramSettings(c.Config); err != nil {
		return err
	}

	own, err := findOwnKeys(dir, c.Config)
	if err != nil {
		return err
	}
	if err := p.checkOwnDescription(c, own); err != nil {
		return err
	}

	file := filepath.Join(dir, defaultConfig)
	if err := writeOnce(newFile{
		name: file,
		text: c.File,
	}, newFile{
		name: filepath.Join(dir, certificates),
		text: c.Certificates,
	}); err != nil {
		return err
	}
	fmt.Fprintf(p.stdout, "Wrote %s and %s.\n\n",
		escape.ShellWord(file), escape.ShellWord(filepath.Join(dir, certificates)))
	return p.printFingerprint(file, c.Config, own)
}

// chooseApp returns an error if the founders have a choice of applications, and have not made it.
func (p *program) chooseApp(settings map[string]string) error {
	switch {
	case settings["state_machine"] != "":
	case len(p.apps) == 1:
		settings["state_machine"] = p.apps[0].Name
	default:
		return errors.New("assemble needs the application, which can never change, so agree on it with the other " +
			"organisations. Add --set state_machine=kv for a key-value store, or name another in place of kv: " +
			"etcd serves etcd's API, program runs your own rules, and log only appends operations to a list")
	}
	return nil
}

// addAppSettings adds the initial settings of the chosen application, unless the user has set the same keys.
func (p *program) addAppSettings(settings map[string]string) {
	app, err := p.apps.Find(settings["state_machine"])
	if err != nil {
		return // assemble warns about the unknown application once it has written the files.
	}

	// Founders who ask for earlier rules may have a release that lacks the later languages, and all must agree.
	const firstWithLanguage2 = 7
	initial := app.Initial()
	version, err := strconv.Atoi(settings[rules.RulesVersionName])
	if err == nil && version < firstWithLanguage2 && p.runsPrograms(app.Name) {
		initial[rules.AppVersionName] = "1"
	}

	for key, value := range initial {
		if _, set := settings[key]; !set {
			settings[key] = value
		}
	}
}

func parseSettings(assignments []string) (map[string]string, error) {
	settings := map[string]string{}
	for _, a := range assignments {
		name, value, ok := strings.Cut(a, "=")
		name = strings.TrimSpace(name)
		if !ok || name == "" {
			return nil, fmt.Errorf("--set must be KEY=VALUE, got %q", a)
		}
		if _, twice := settings[name]; twice {
			return nil, fmt.Errorf("--set names %q twice", name)
		}
		settings[name] = strings.TrimSpace(value)
	}
	return settings, nil
}

func (p *program) readDescriptions(file string) ([]*founding.Description, error) {
	text, err := cli.ReadInput(file, p.stdin, founding.MaxFile)
	if err != nil {
		return nil, err
	}
	if file == "-" {
		file = "standard input"
	}
	return founding.Read(escape.Printable(file), text)
}

type newFile struct {
	name string
	text []byte
}

// writeOnce creates any of the files that do not exist yet. If any of them already exists with different contents, it
// writes nothing and returns an error.
func writeOnce(files ...newFile) error {
	for _, f := range files {
		if !exists(f.name) {
			continue
		}
		old, err := os.ReadFile(f.name)
		if err != nil {
			return err
		}
		if !bytes.Equal(old, f.text) {
			return fmt.Errorf("%s already exists with different contents: if no replica has started with it, "+
				"delete %s and %s and try again; otherwise describe your replica again in another directory",
				f.name, defaultConfig, certificates)
		}
	}
	for _, f := range files {
		if exists(f.name) {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(f.name), 0o755); err != nil {
			return err
		}
		if err := keys.WriteNew(f.name, f.text, 0o644); err != nil {
			return err
		}
	}
	return nil
}
