// Package command is an implementation detail that implements the pbft command, the command-line client of a cluster.
// The command submits operations, shows the cluster's state, administers it, takes backups and runs benchmarks. With
// -id and -nm, it behaves like the original client.
//
// Each subcommand is a method of program that returns a cobra command. Most of them run with a cluster, which knows the
// members and holds the connections to them. The name of a command's file begins with its group in the help:
//   - requests_*.go: the store, locks, requests with their outcomes and proofs, retentions, and client ids.
//   - keys_*.go: this client's key, tokens, certificates, grants and spaces.
//   - members_*.go: organisations, members, programs and proposals, and updating the configuration file.
//   - operate_*.go: the founding, the status, the web page, handovers, backups and benchmarks.
//   - audit_*.go: the audit trail, the history, receipts and evidence.
//   - proxy_*.go: serve, with or without --etcd, and bump-revision.
//   - original_*.go: the original client, which has no subcommand.
//
// All groups share the files without a prefix:
//   - main.go, flags.go, timeout.go, output.go: the root command, shared flags, exit codes, timeouts and output.
//   - interrupt.go: ending in such a way that Ctrl-C also stops a script.
//   - cluster.go, resolve.go, ask.go: finding the current members, and querying them.
//   - admin.go, change.go: the administrator's client, and carrying out or rehearsing a change.
package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/internal/supervisor"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/cli"
)

// programName is shown by --version.
const programName = "pbft client"

// Main runs the program and returns its exit code. It does not return if an interrupt has ended the command.
func Main(names cli.Names) int {
	platform.ForbidCoreDumps()
	supervisor.TakeOver()
	door.CollectRarely()
	beforeExit := watchInterrupts()

	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // SIGHUP is ignored if the process was started by nohup.
		signal.Notify(signals, syscall.SIGHUP)
	}
	p := &program{
		names: names, stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, signals: signals, listen: net.Listen,
		outliveReaders: func() { signal.Ignore(syscall.SIGPIPE) },
	}
	code := p.main(os.Args[1:])
	beforeExit(code)
	return code
}

// program holds everything that the commands use from their environment, so that tests can replace it.
type program struct {
	names          cli.Names
	stdin          io.Reader
	stdout, stderr io.Writer
	signals        <-chan os.Signal
	listen         func(network, addr string) (net.Listener, error)
	// outliveReaders, if it is not nil, keeps the process alive when whatever reads its output has gone.
	outliveReaders func()
	// outlivesHangUps is set by a proxy, which SIGHUP stops only if its terminal has been closed.
	outlivesHangUps atomic.Bool

	options options      // the flags that all commands share
	log     *slog.Logger // log writes to stderr for the commands that keep running.
}

// main runs a command line and returns the exit code.
func (p *program) main(args []string) int {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	go p.awaitSignal(ctx, cancel)

	var flush func()
	p.log, flush = cli.NewLog(p.stderr, "text", slog.LevelInfo)
	cmd := p.command()
	cmd.SetArgs(cli.DoubleDashes(cmd, cli.ReplaceFlags(args, oldFlags)))
	cmd.SetIn(p.stdin)
	cmd.SetOut(p.stdout)
	cmd.SetErr(p.stderr)
	cmd, err := cmd.ExecuteContextC(ctx)
	flush()
	if code, ok := errors.AsType[passedOn](err); ok {
		return int(code)
	}

	err = cli.Suggest(cmd, err)
	if errors.Is(err, pbftclient.ErrInvalid) {
		err = cli.Misused(err)
	}
	if err != nil {
		p.explain(cmd, err)
	}
	return exitCode(ctx, err)
}

// awaitSignal cancels the command when a signal arrives that is to stop it.
func (p *program) awaitSignal(ctx context.Context, cancel context.CancelCauseFunc) {
	hadTerminal := platform.HasTerminal()
	for {
		select {
		case s := <-p.signals:
			// Tools such as logrotate send SIGHUP to make a server reopen its files, which a proxy does by itself.
			lostTerminal := hadTerminal && !platform.HasTerminal()
			if s == syscall.SIGHUP && p.outlivesHangUps.Load() && !lostTerminal {
				continue
			}
			cancel(signalled(s))
			return
		case <-ctx.Done():
			return
		}
	}
}

// explain prints the error with which a command has ended.
func (p *program) explain(cmd *cobra.Command, err error) {
	text := p.completeRemedy(p.names.Within(cmd).Describe(err))
	write := func() { fmt.Fprint(p.stderr, text) }
	if cmd.Name() == "serve" || cmd.Name() == "ui" { // Its supervisor can restart it only once it has ended.
		cli.Briefly(write)
		return
	}
	write()
}

// overview returns what --help prints.
func (p *program) overview() cli.Overview {
	return cli.Overview{
		Intro: intro,
		Main: []string{ // These are in the order in which a new team needs them.
			"found", "grant", "program", "approve", "submit", "get", "list", "history", "mirror", "receipt", "verify",
			"status", "backup",
		},
		Flags: []string{"config", "key"},
		Notes: `Run the commands in the directory with the cluster's ` + defaultConfig + `, or name that
file with -c. To create a cluster, begin with "` + p.names.Other + ` --help".
docs/first-application.md shows the main commands at work. If something fails,
see docs/troubleshooting.md.`,
	}
}

const intro = "Submits operations to a cluster, and inspects and administers it."

// help returns the description that "help all" prints.
func (p *program) help() string {
	return intro + `

Notes:
Commands that report something accept --json, and changes accept --dry-run; see
docs/reference/scripting.md. If something fails, see docs/troubleshooting.md.

With -id and no command, this tool acts as the original client, a simple test of
the JSON API. It listens for replies at the address of entry ID under clients in the
configuration, and sends COUNT messages in turn to POST /request, each with its own
number as data. It exits once f+1 replicas have replied to every message. Anybody who
can reach its port can pose as a replica; the commands open no such port. It needs a
cluster without keys, which "` + p.names.Other + ` --all" creates in an empty directory.` +
		p.names.Examples([][2]string{{"-id 0 -nm 5", "send five messages as client 0"}}) + "\n\n" + exitCodesHelp
}

const exitCodesHelp = `Exit codes:
  0    success
  1    failure: no connection, a port in use, or fewer than a quorum answer
  2    the command line or the configuration is wrong
  3    the request or the key was refused, and retrying will not help
  4    the outcome is unknown: the request may have been executed, or may still be
  5    expired: the number is below the client's window, and the request may
       have been executed earlier
  6    another request used or closed the number, and this one was not executed
  7    the request that was asked about has not been executed so far
  8    the request was executed, and the application or the cluster's rules
       answered with an error; or a condition, a min or a lock was in the way
  9    the key that was asked for does not exist
  10   the change is a proposal, and is waiting for other administrators
  11   the lock may have been lost while a job ran under it; the help of the
       command lock lists its other codes
  130  SIGINT (143 for SIGTERM); requests already sent may still be executed`

func (p *program) command() *cobra.Command {
	var id, count int // flags of the original client
	p.options.warn = func(text string) { cli.Briefly(func() { p.names.Notef(p.stderr, "warning: %s", text) }) }
	cmd := &cobra.Command{
		Use:   "COMMAND [-c FILE] [--key FILE]",
		Short: "Order operations on a PBFT cluster",
		Long:  p.help(),
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Misused(fmt.Errorf("unknown command %q", args[0]))
			}
			return nil
		},
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("client_id") {
				return cli.Misused(errors.New("specify a command, or -id ID to send messages as that client of the configuration"))
			}
			if count < 0 {
				return cli.Misused(fmt.Errorf("-nm must not be negative, got %d", count))
			}
			return nil
		},
		RunE: p.withFile(func(ctx context.Context, c *cluster, _ []string) error {
			return p.sendMessages(ctx, c, id, count)
		}),
	}

	// The help lists the flags in this order, so the shared ones come before those of the original client.
	cmd.Flags().SortFlags = false
	p.options.define(cmd.PersistentFlags())
	cmd.Flags().AddFlagSet(cmd.PersistentFlags())
	cmd.Flags().IntVar(&id, "client_id", 0, "without a command, act as the original client with this `ID` (also -id)")
	cmd.Flags().IntVar(&count, "num_messages", 10, "with -id, send `COUNT` messages (also -nm)")

	p.names.Root(cmd, programName)
	cli.Group(cmd, "Requests", p.putCommand(), p.getCommand(), p.deleteCommand(), p.addCommand(), p.listCommand(),
		p.mirrorCommand(), p.lockCommand(), p.submitCommand(), p.signCommand(), p.outcomeCommand(), p.retentionCommand(),
		p.idsCommand(), p.retireCommand())
	cli.Group(cmd, "Keys and rights", p.keyCommand(), p.tokenCommand(), p.certsCommand(),
		p.grantCommand(), p.revokeCommand(), p.grantsCommand(), p.spaceCommand())
	cli.Group(cmd, "Members and proposals", p.orgCommand(),
		p.memberCommand(), p.programCommand(),
		p.proposalsCommand(), p.approveCommand(), p.rejectCommand(),
		p.withdrawCommand())
	cli.Group(cmd, "Operating a cluster", p.foundCommand(), p.statusCommand(), p.uiCommand(),
		p.handoverCommand(), p.accuseCommand(), p.backupCommand(), p.benchCommand())
	cli.Group(cmd, "Auditing", p.historyCommand(),
		p.auditCommand(), p.dumpCommand(), p.receiptCommand(), p.evidenceCommand(),
		p.verifyCommand())
	cli.Group(cmd, "Proxies and etcd", p.serveCommand(), p.bumpCommand())
	cmd.AddCommand(cli.VersionCommand(programName))
	p.overview().Install(cmd)
	return cmd
}

// commandNames lists the subcommands of cmd for an error message.
func commandNames(cmd *cobra.Command) string {
	var names []string
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	return strings.Join(names, ", ")
}

// Exit codes. "help all" lists them.
const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = cli.ExitInvalid
	exitRefused     = 3
	exitUnknown     = 4
	exitExpired     = 5
	exitReused      = 6
	exitNotExecuted = 7
	exitApplication = 8
	exitAbsent      = 9
	exitProposed    = 10
	exitLockLost    = supervisor.ExitLost
	exitSignal      = 128 // plus the signal's number, as a shell reports it
)

// coded is an error with an exit code.
type coded struct {
	error
	code int
}

func (c coded) Unwrap() error { return c.error }

// passedOn is the exit code of another program, which has spoken for itself.
type passedOn int

func (code passedOn) Error() string { return fmt.Sprint("exit code ", int(code)) }

// signalled returns the error with which a signal cancels the command's context.
func signalled(s os.Signal) error {
	return coded{error: fmt.Errorf("stopped by %v", s), code: exitSignal + int(s.(syscall.Signal))}
}

// exitCode returns the exit code for a command's error.
func exitCode(ctx context.Context, err error) int {
	var own coded
	switch {
	case err == nil:
		return exitOK
	case errors.As(context.Cause(ctx), &own), errors.As(err, &own):
		return own.code
	case errors.As(err, &cli.Invalid{}):
		return exitUsage
	case errors.As(err, new(*pbftclient.RefusedError)):
		return exitRefused
	case errors.As(err, new(*pbftclient.RejectedError)):
		return exitApplication
	case errors.Is(err, pbftclient.ErrOutcomeUnknown):
		return exitUnknown
	case errors.Is(err, pbftclient.ErrExpired):
		return exitExpired
	case errors.Is(err, pbftclient.ErrNumberReused):
		return exitReused
	default:
		return exitFailed
	}
}
