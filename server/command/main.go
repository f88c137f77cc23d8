// Package command is an implementation detail that implements the server's command line. It runs one replica of a PBFT
// cluster, or all replicas of a configuration file in one process, and has subcommands that create clusters and work on
// stopped replicas' data.
//
// embedded.go is the entry point for users' programs. main.go defines the flags, and serve.go runs the replicas, with
// the help of host.go, signals.go, logging.go, pprof.go and banner.go. The subcommands are in the files named *cmd.go,
// and in configuration.go, recover*.go and restoredir.go. json.go and dryrun.go implement the --json and --dry-run
// flags. memory.go, cgroup.go, gc.go and hugepages_*.go adapt the process to the memory that it may use.
package command

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/replica"
)

// Exit codes. "help all" lists them.
const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = cli.ExitInvalid
	exitInterrupted = 130 // the code that a shell reports for SIGINT
)

// programName is the title of pbftd itself.
const programName = "pbft server"

// Main runs pbftd with the built-in applications, and returns its exit code. The extra commands are passed in, rather
// than imported here, so that users' programs do not link them or their dependencies.
func Main(names cli.Names, extra ...*cobra.Command) int {
	platform.ForbidCoreDumps()
	p := newProgram(names)
	p.extra = extra
	return p.main(os.Args[1:])
}

// Run is like Main, but takes the arguments, and writes all output to out. With it, the client's tests can run the
// server's commands in their own process.
func Run(names cli.Names, args []string, out io.Writer) int {
	p := newProgram(names)
	p.stdout = out
	p.stderr = out
	return p.main(args)
}

// program holds everything that the command line needs from its environment, so that tests can replace it.
type program struct {
	names          cli.Names
	title          string           // title is shown by --version and /healthz.
	apps           apps.Table       // apps lists the applications that the program can run.
	extra          []*cobra.Command // extra holds the commands that only pbftd itself has.
	args           []string         // args is the command line, for messages that repeat it.
	stdin          io.Reader
	stdout, stderr io.Writer
	json           io.Writer               // json is standard output while a command runs with --json, and otherwise nil.
	signals        func() <-chan os.Signal // signals starts catching the signals that a replica handles.
	exit           func(code int)          // exit ends the process at once, without a graceful stop.
	start          func(replica.Options) (runner, error)
	stopPacing     func() // stopPacing is set while one of stateCommands runs; see limitGarbage.
}

func newProgram(names cli.Names) *program {
	return &program{
		names: names, title: programName, apps: apps.Builtin,
		stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, signals: catchSignals, exit: os.Exit,
		start: func(o replica.Options) (runner, error) { return replica.New(o) },
	}
}

// main runs a command line and returns the exit code.
func (p *program) main(args []string) int {
	cmd := p.command()
	args = cli.DoubleDashes(cmd, cli.ReplaceFlags(args, oldFlags))
	if sub, _, err := cmd.Find(args); err == nil && slices.Contains(stateCommands, sub.Name()) {
		p.stopPacing = limitGarbage()
		defer p.stopPacing()
	}

	p.args = args
	cmd.SetArgs(args)
	cmd.SetOut(p.stdout)
	cmd.SetErr(p.stderr)
	cmd, err := cmd.ExecuteC()
	if err == nil {
		return exitOK
	}

	err = cli.Suggest(cmd, err)
	cli.Briefly(func() { fmt.Fprint(p.stderr, p.names.Within(cmd).Describe(err)) })
	if errors.As(err, &cli.Invalid{}) {
		return exitUsage
	}
	return exitFailed
}

// overview returns what --help prints.
func (p *program) overview() cli.Overview {
	create := "init demo"
	if p.apps[0].Name == "log" { // A newcomer expects to read a value back.
		create += " --app kv"
	}
	return cli.Overview{
		Intro: intro,
		Main:  []string{"demo", "describe", "assemble", "fingerprint", "init", "program", "recover"},
		Flags: []string{"index", "all", "config"},
		Notes: `To found a cluster together, each organisation runs "describe" and "assemble",
starts its replica, and runs "pbft found" (see docs/founding.md).

To create a cluster on your own, and run it on this machine until Ctrl-C:
` + p.names.Example(create, "--all -c demo/"+defaultConfig),
	}
}

const intro = `Runs replica INDEX of the cluster that FILE describes, until it receives SIGINT
or SIGTERM. The commands create, examine and recover clusters.`

// fullHelp is the description that "help all" prints.
const fullHelp = intro + `

Notes:
If there is no ` + defaultConfig + `, --all creates one for four replicas without keys on this
machine. If the replicas have keys, INDEX may be omitted, and is then derived from the
key. A flag that is marked [$NAME] can also be set with that environment variable.

Exit codes:
  0    stopped by SIGINT or SIGTERM, or removed from the cluster while running
  1    a port or data directory was in use, or a replica had to halt, has left
       its cluster, or has a state that differs from the others'
  2    the command line or the configuration is wrong
  130  a second signal arrived before the shutdown was complete`

func (p *program) command() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "[-i INDEX | --all] [-c FILE]",
		Short: "Run replicas of a PBFT cluster",
		Long:  fullHelp,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Misused(fmt.Errorf("unexpected argument %q", args[0]))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.readEnv(cmd.Flags()); err != nil {
				return err
			}
			return p.serve(&o)
		},
	}
	p.names.Root(cmd, p.title)
	o.define(cmd.Flags())
	creating := p.reporting(p.initCommand(), p.describeCommand(), p.assembleCommand(),
		p.fingerprintCommand(), p.keyCommand())
	if app, err := p.apps.Find("etcd"); err == nil {
		creating = append(creating, p.reporting(p.importCommand(app))...)
	}
	cli.Group(cmd, "Creating a cluster", append(creating, p.extra...)...)
	if p.runsPrograms(rules.ProgramApp) {
		cli.Group(cmd, "Writing programs", p.programCommand())
	}
	cli.Group(cmd, "Examining files and data",
		append(p.reporting(p.configCommand(), p.checkCommand(), p.compareCommand()), p.dumpCommand())...)
	cli.Group(cmd, "Recovery", p.reporting(p.recoverCommand())...)
	cmd.AddCommand(cli.VersionCommand(p.title))
	p.overview().Install(cmd)
	return cmd
}

// options are the flags of the root command.
type options struct {
	replica.Options // Options is the template for every replica that runs.
	host            hostOptions
	indexGiven      bool
	all             bool
	config          string
	insecure        bool
	gomaxprocs      int
	pprof           string
	logToFile       bool
	logFormat       string
	logLevel        string
}

func (o *options) define(fs *pflag.FlagSet) {
	fs.SortFlags = false
	fs.IntVarP(&o.Index, "index", "i", 0, "`INDEX` of the replica to run, counting the configuration's nodes from 0")
	fs.BoolVar(&o.all, "all", false, "run every replica of the configuration in this process")
	fs.StringVarP(&o.config, "config", "c", defaultConfig, "configuration `FILE`")
	fs.Func("log_to_file",
		"if `True`, log at level debug to log_<index> in this directory (also -lf)", o.setLogToFile)
	fs.StringVar(&o.logFormat, "log-format", "text", "log `FORMAT`: text or json")
	fs.StringVar(&o.logLevel, "log-level", "",
		"log `LEVEL`: debug, info, warn or error (default info, or debug for a file)")
	fs.StringVar(&o.pprof, "pprof", "", "serve profiles over HTTP at `ADDRESS`; the host defaults to 127.0.0.1")
	fs.StringVar(&o.KeyFile, "key", "",
		"`FILE` with this replica's private key (default: replica-INDEX.pem or replica.pem beside the configuration)")
	fs.StringVar(&o.TLSCert, "tls-cert", "",
		"`FILE` with an additional certificate, such as one for browsers; reloaded when it changes")
	fs.StringVar(&o.TLSKey, "tls-key", "", "`FILE` with the private key for --tls-cert")
	fs.BoolVar(&o.insecure, "insecure", false,
		"allow addresses outside this machine even though the configuration has no keys")
	fs.IntVar(&o.gomaxprocs, "gomaxprocs", 0,
		"run Go code on at most `N` threads at once (default: one per CPU that the process may use)")
	o.host.define(fs)
}

// defaultConfig is the default configuration file.
const defaultConfig = "pbft.yaml"

// oldFlags maps the original program's flags to the current ones; see cli.ReplaceFlags.
var oldFlags = map[string]string{"-lf": "--log_to_file", "--log-to-file": "--log_to_file"}

// setLogToFile parses the value of --log_to_file. The flag requires a value, as it did in the original program, but
// here False really means false.
func (o *options) setLogToFile(s string) error {
	switch strings.ToLower(s) {
	case "true", "1", "yes", "on":
		o.logToFile = true
	case "false", "0", "no", "off", "":
		o.logToFile = false
	default:
		return errors.New("the value must be True or False")
	}
	return nil
}
