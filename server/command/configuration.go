package command

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// readConfig is like config.Load, but gives advice if the default file is missing.
func readConfig(file string) (*config.Config, error) {
	cfg, err := config.Load(file)
	if errors.Is(err, fs.ErrNotExist) && file == defaultConfig {
		dir, _ := os.Getwd() // On failure, the message just omits the directory.
		err = fmt.Errorf("%w (in %s); specify a file with -c or PBFT_CONFIG, or start with --all, which creates one",
			err, dir)
	}
	if err != nil {
		return nil, cli.BadConfig(err)
	}
	return cfg, nil
}

// makeConfig writes the configuration of a local cluster if --all is used with the default configuration file, and that
// file does not exist. It returns the full path of the new file, or "" if it wrote none.
func (p *program) makeConfig(o *options) (made string, err error) {
	file := o.config
	if !o.all || file != defaultConfig {
		return "", nil
	}
	dir, _ := os.Getwd()
	err = keys.WriteNew(file, localConfig(p.apps[0]), 0o644)
	if errors.Is(err, fs.ErrExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("cannot create %s in %s: %w; specify an existing file with -c", file, dir, err)
	}
	return filepath.Join(dir, file), nil
}

func (p *program) configCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "config [FILE | -c FILE]",
		Short: "Check a configuration and print its effective values",
		Long: `config checks FILE (default: $PBFT_CONFIG, or ` + defaultConfig + `) and prints the effective
configuration as YAML. That includes the defaults, the cluster id, the number
of replicas that may be faulty, and the digest of the values that all replicas
must agree on. The output is itself a valid configuration file.

Exit codes: 0 the file is valid; 2 it is not.`,
		Example: p.names.Example("config -c demo/pbft.yaml"),
		Args:    cli.Args(0, 1, "one file"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && cmd.Flags().Changed("config") {
				return cli.Misused(fmt.Errorf("config takes one file, but got both %q and -c %q", args[0], file))
			}
			if len(args) > 0 {
				return p.printConfig(args[0])
			}

			if err := cli.ReadEnv(cmd.Flags(), "config"); err != nil {
				return err
			}
			return p.printConfig(file)
		},
	}
	cmd.Flags().StringVarP(&file, "config", "c", defaultConfig, "configuration `FILE`")
	cli.MentionEnv(cmd.Flags(), "config")
	return cmd
}

func (p *program) printConfig(file string) error {
	o := options{config: file}
	cfg, err := o.loadConfig()
	if err != nil {
		return err
	}
	if err := p.checkProgramSettings(cfg); err != nil {
		return err
	}

	unchosen := founding.CheckChoices(cfg)
	if unchosen != nil && isAboutToFound(cfg) {
		return cli.BadConfig(unchosen)
	}

	out, err := cfg.YAML()
	if err != nil {
		return err
	}

	var b strings.Builder
	for _, note := range cfg.Notes {
		fmt.Fprintf(&b, "# note: %s\n", note)
	}
	if unchosen != nil {
		fmt.Fprintf(&b, "# note: %v\n", unchosen)
	}
	if _, err := p.apps.Find(cfg.StateMachine); err != nil {
		p.names.Notef(p.stderr, "warning: %s: %v", file, err)
	}
	if err := cfg.CheckAddresses(false); err != nil {
		fmt.Fprintf(&b, "# refused without --insecure: %v\n", err)
	}

	if _, err := fmt.Fprintf(p.stdout, "%s%s", &b, out); err != nil {
		return err
	}
	return p.emitConfig(cfg, out)
}

// isAboutToFound reports whether a configuration can only be meant for a new cluster, because a replica has the
// founding mark, either with its data or where init has left it.
func isAboutToFound(cfg *config.Config) bool {
	for i, node := range cfg.Nodes {
		dir, _ := cfg.LocateData(i) // loadConfig has checked the path.
		if storage.IsFounder(dir, node.Key) || storage.IsFounder(founding.MarkedDir(cfg.File, i), node.Key) {
			return true
		}
	}
	return false
}

// anyHasData reports whether a directory holds the data of any replica of a configuration.
func anyHasData(cfg *config.Config, dir string) bool {
	for i := range cfg.Nodes {
		if storage.HasData(filepath.Join(dir, strconv.Itoa(i))) {
			return true
		}
	}
	return false
}
