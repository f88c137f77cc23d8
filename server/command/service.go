package command

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
)

// A command that an operator types must find the same key and data as the package's service, or a recovery would leave
// its result where the service never looks. This file reads the service's settings, and makes them the defaults.

// unit holds the paths in deploy/systemd/pbftd.service. Tests replace them.
var unit = struct{ settings, config, workDir string }{
	settings: "/etc/default/pbftd",
	config:   "/etc/pbft/pbft.yaml",
	workDir:  "/var/lib/pbft",
}

// findService sets o.host.service if the command uses the service's configuration. It chooses that configuration if
// there is no other.
func (o *options) findService(configGiven bool) error {
	if o.all || os.Getenv("STATE_DIRECTORY") != "" { // A unit that has started this process has given it its settings.
		return nil
	}

	text, err := os.ReadFile(unit.settings)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	if err != nil {
		return err
	}
	service, invalid := serviceOptions(parseEnvironment(string(text)))

	if !configGiven && !exists(o.config) && exists(service.config) {
		o.config = service.config
	}
	if !sameFile(o.config, service.config) {
		return nil
	}
	if invalid != nil {
		return cli.BadConfig(fmt.Errorf("%s: %w", unit.settings, invalid))
	}

	o.host.service = service
	return nil
}

// followService takes whatever the flags and the environment have left open from the service. It clears o.host.service
// if the command turns out to work on other data.
func (o *options) followService(cfg *config.Config) {
	service := o.host.service
	if service == nil {
		return
	}

	data := inWorkDir(cmp.Or(service.host.dataDir, cfg.DataDir))
	other := o.host.dataDir != data && !sameFile(o.host.dataDir, data)
	if o.host.dataDir == "" {
		// The package may only have supplied the program, for a replica that has always been started in another way.
		other = !isDir(data) && o.hasData(cfg)
	}
	if other {
		o.host.service = nil
		return
	}

	o.host.dataDir = data
	o.host.listen = cmp.Or(o.host.listen, service.host.listen)

	if service.indexGiven && !o.indexGiven {
		o.Index = service.Index
		o.indexGiven = true
	}

	// The key does not apply if the command names another replica.
	if o.KeyFile == "" && service.KeyFile != "" && (!service.indexGiven || o.Index == service.Index) {
		o.KeyFile = inWorkDir(service.KeyFile)
	}
}

// hasData reports whether data_dir holds data of this host's replica, rather than a copy of another's.
func (o *options) hasData(cfg *config.Config) bool {
	found := *o
	if !found.indexGiven && found.findIndex(cfg) != nil {
		return false
	}

	dir, err := cfg.LocateData(found.Index)
	return err == nil && isDir(dir)
}

// checkUser keeps root from running a replica on the service's data without having named that directory.
func (h *hostOptions) checkUser() error {
	if h.service == nil || h.dataDirGiven || serviceUser(h.dataDir) == nil {
		return nil
	}
	return cli.BadConfig(fmt.Errorf("%s belongs to the service, which could not read the files that root would write "+
		"there; start the replica with \"systemctl start pbftd\"", h.dataDir))
}

// serviceOptions returns the options of a service with the given settings. They name its configuration even if there is
// an error.
func serviceOptions(settings map[string]string) (*options, error) {
	service := &options{}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	service.define(flags)
	service.config = unit.config

	var args []string
	for _, name := range []string{"config", "index", "key", "data-dir", "listen"} {
		if value := settings[cli.EnvName(name)]; value != "" {
			args = append(args, "--"+name+"="+value)
		}
	}
	for _, word := range settingWord.FindAllString(settings["PBFTD_FLAGS"], -1) {
		args = append(args, settingQuoted.ReplaceAllString(word, "$1$2"))
	}
	err := flags.Parse(cli.ReplaceFlags(args, oldFlags))

	service.config = inWorkDir(service.config)
	service.indexGiven = flags.Changed("index")
	return service, err
}

var (
	// settingLine matches a comment or an assignment. The value is in double quotes, in single quotes, or bare.
	settingLine = regexp.MustCompile(
		`(?ms)^[ \t]*(?:[#;][^\n]*|(\w+)[ \t]*=[ \t]*(?:"((?:\\.|[^"])*)"|'([^']*)'|((?:\\.|[^\n])*)))`)
	settingEscape = regexp.MustCompile(`\\\n|\\(.)`)
	settingWord   = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\S)+`)
	settingQuoted = regexp.MustCompile(`"([^"]*)"|'([^']*)'`)
)

// parseEnvironment reads systemd's format for an EnvironmentFile. Unlike a shell's, it allows spaces in a bare
// value, and expands no variables.
func parseEnvironment(text string) map[string]string {
	settings := map[string]string{}
	for _, m := range settingLine.FindAllStringSubmatch(text, -1) {
		if name := m[1]; name != "" {
			escaped := m[2] + strings.TrimSpace(m[4])
			settings[name] = settingEscape.ReplaceAllString(escaped, "$1") + m[3]
		}
	}
	return settings
}

// inWorkDir resolves a path as the service does, whose working directory is also its home.
func inWorkDir(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(unit.workDir, strings.TrimPrefix(path, "~/"))
}

func sameFile(a, b string) bool {
	first, _ := os.Stat(a) // A missing file is the same as no other.
	second, _ := os.Stat(b)
	return os.SameFile(first, second)
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
