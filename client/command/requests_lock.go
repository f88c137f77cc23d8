package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/supervisor"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cli"
)

const (
	// lockCallTimeout limits the calls of lock that do not wait for another holder.
	lockCallTimeout = 10 * time.Second
	// maxLockGrace is the longest time between SIGTERM and SIGKILL. The grace comes out of the time that a renewal has.
	maxLockGrace = 2 * time.Second
	// lockLinger is how long a job's other processes may take to finish its output, once the first has exited.
	lockLinger = 10 * time.Second
)

// lockOptions are the flags of lock.
type lockOptions struct {
	pbftkv.LockOptions
	client  string
	try     bool
	timeout time.Duration // timeout is 0 if there is no limit.
}

func (p *program) lockCommand() *cobra.Command {
	var o lockOptions
	cmd := &cobra.Command{
		Use:   "lock KEY -- COMMAND [ARG...]",
		Short: "Run a command while holding a lock",
		Long: `lock waits until it has the lock KEY, runs COMMAND, and releases the lock. Meanwhile,
it renews the lock. COMMAND finds its fencing number in $PBFT_FENCE, and the value of KEY
in $PBFT_LOCK_TOKEN. docs/kv.md says when you need them, and docs/kv.md#locks has recipes
for cron and systemd.

COMMAND runs as it would under flock, with these differences:
  - If the lock cannot be renewed, all of its processes get SIGTERM, and up to 2 seconds
    later SIGKILL, before anybody else can take the lock. The same happens if this
    program is killed, or stays suspended until the lock is about to expire.
  - Once COMMAND has exited, this program waits up to 10 seconds for the rest of its
    process group, and then stops them. Processes in other groups are stopped at once.
    It warns of both, except for daemons that have a session of their own.
  - SIGINT, SIGQUIT, SIGTERM, SIGHUP, SIGUSR1, SIGUSR2 and SIGWINCH do not end this
    program while COMMAND runs. If it alone has had one, it passes that on to COMMAND's
    processes. SIGUSR1 and SIGUSR2 go only to the first of them, and so does SIGHUP
    unless the terminal has been closed.
  - If COMMAND catches Ctrl-C and exits with a code other than 130, the calling script
    continues.
  - Ignored signals other than SIGHUP and SIGINT may be reset to their defaults, and
    standard streams that were closed lead to /dev/null.
  - On macOS, COMMAND has a process group of its own, and its daemons cannot be stopped.
    In a pipeline, it is in the background until it first uses the terminal.

The cluster must run the application kv. This command needs Linux or macOS.

Exit codes: that of COMMAND, or 128 plus the signal that ended it, or one of these:
  1, 4  the cluster did not answer before --try or --timeout ended the wait
  2     the command line is wrong, or the cluster's application or rules have no locks
  3     the lock was refused, for example for lack of permission or of room in a space
  8     somebody else holds the lock, and --try or --timeout ended the wait
  11    the lock may have been lost while COMMAND ran
  126   COMMAND cannot be run
  127   COMMAND was not found`,
		Example: p.names.Example("lock lock/report -- printenv PBFT_FENCE"),
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return cli.Misused(errors.New("lock takes a key, then --, and then a command with its arguments"))
			}
			return nil
		},
		PreRunE: o.check,
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			return p.lock(ctx, c, &o, args[0], args[1:])
		}),
	}

	fs := cmd.Flags()
	fs.SortFlags = false
	fs.BoolVar(&o.try, "try", false, "do not wait if somebody else holds the lock, and give the cluster 10s to answer")
	fs.DurationVar(&o.timeout, "timeout", 0, "give up if the lock has not been taken within this `DURATION` (default: "+
		"no limit)")
	fs.DurationVar(&o.TTL, "ttl", 0, "the `DURATION` for which the lock outlasts a holder that has crashed; with the "+
		"usual settings, at least 19.5s (default: 35s with those settings)")
	fs.StringVar(&o.Counter, "counter", "", "the `KEY` that counts the fencing numbers (default: the lock's key followed "+
		"by /fence)")
	fs.StringVar(&o.client, "client", "", clientUsage)
	return cmd
}

// check validates the flags without contacting the cluster.
func (o *lockOptions) check(cmd *cobra.Command, _ []string) error {
	switch {
	case !supervisor.Supported:
		return cli.Misused(fmt.Errorf("lock cannot stop a command's processes on %s: use a library's lock", runtime.GOOS))
	case cmd.Flags().Changed("ttl") && o.TTL <= 0:
		return cli.Misused(fmt.Errorf("--ttl must be positive, got %v", o.TTL))
	case cmd.Flags().Changed("counter") && o.Counter == "":
		return cli.Misused(errors.New("--counter must not be empty"))
	case timeoutGiven(cmd):
		return checkTimeout(o.timeout)
	}
	return nil
}

func (p *program) lock(ctx context.Context, c *cluster, o *lockOptions, key string, command []string) error {
	if _, err := supervisor.LookPath(command[0]); err != nil { // This should not come to light only after a long wait.
		return coded{error: err, code: supervisor.StartFailure(err)}
	}
	lock, err := p.takeLock(ctx, c, o, key)
	if err != nil {
		return err
	}

	code, err := supervisor.Run(ctx, supervisor.Job{
		Args:  command,
		Env:   append(os.Environ(), fmt.Sprint("PBFT_FENCE=", lock.Fence()), "PBFT_LOCK_TOKEN="+lock.Token()),
		Stdin: p.stdin, Stdout: p.stdout, Stderr: p.stderr,
		Remaining: lock.Remaining, Grace: min(lock.Remaining()/8, maxLockGrace), Linger: lockLinger,
	})
	if errors.Is(err, supervisor.ErrAbandoned) {
		return coded{error: fmt.Errorf("%w; the lock is left to expire", err), code: exitLockLost}
	}

	ctx, cancel := c.withTimeout(ctx, lockCallTimeout)
	defer cancel()
	if code == exitLockLost {
		cancel() // The cluster is probably out of reach, and the key is about to expire anyway.
	}
	switch released := lock.Unlock(ctx); {
	case err != nil:
		return err
	case errors.Is(released, pbftkv.ErrLockLost):
		p.names.Notef(p.stderr, "%s", withoutPackage(released))
		code = exitLockLost
	case released != nil && code != exitLockLost:
		p.names.Notef(p.stderr, "warning: the lock is left to expire: %s", withoutPackage(released))
	}

	if code != exitOK {
		return passedOn(code)
	}
	return nil
}

// withoutPackage removes the name of package pbftkv from the beginning of an error's text.
func withoutPackage(err error) error {
	if text, found := strings.CutPrefix(err.Error(), "pbftkv: "); found {
		return reworded{error: err, text: text}
	}
	return err
}

type reworded struct {
	error
	text string
}

func (r reworded) Error() string { return r.text }

func (r reworded) Unwrap() error { return r.error }

// takeLock takes a lock as the flags say.
func (p *program) takeLock(ctx context.Context, c *cluster, o *lockOptions, key string) (*pbftkv.Lock, error) {
	cancel := func() {}
	if o.timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, o.timeout)
	} else if o.try {
		ctx, cancel = c.withTimeout(ctx, lockCallTimeout)
	}
	defer cancel()

	// The library would find this out too, but another application could take its first read for a write.
	if c.key != nil && c.cfg.StateMachine != "kv" {
		return nil, notKV(c.cfg.StateMachine, "lock", "")
	}
	client, err := c.lockClient(o.client, p.options.warn)
	if err != nil {
		return nil, err
	}

	take := pbftkv.New(client).Lock
	if o.try {
		take = pbftkv.New(client).TryLock
	}
	lock, err := take(ctx, key, o.LockOptions)
	switch {
	case errors.Is(err, pbftkv.ErrLocked):
		text := strings.TrimSuffix(withoutPackage(err).Error(), fmt.Sprint(": ", ctx.Err()))
		return nil, coded{error: errors.New(text), code: exitApplication}
	case errors.As(err, new(*pbftkv.ApplicationError)), errors.As(err, new(*pbftclient.RejectedError)):
		// Other commands exit with 8 for these, which would tell a script to try again later.
		return nil, coded{error: fmt.Errorf("the lock %q was refused: %w", key, err), code: exitRefused}
	case err != nil:
		return nil, withoutPackage(err)
	}
	return lock, nil
}

// A lockClient numbers its writes as the other commands do. Unlike theirs, its calls may run concurrently.
type lockClient struct {
	*pbftclient.Client
	submit func(context.Context, []byte) (pbftclient.Result, error)
}

// Submit implements pbftkv.Client.
func (l lockClient) Submit(ctx context.Context, op []byte) (pbftclient.Result, error) {
	return l.submit(ctx, op)
}

// lockClient returns a client for the given client id, which may be empty as for session.
func (c *cluster) lockClient(id string, warn func(text string)) (_ lockClient, err error) {
	o := c.clientOptions()
	shared := private.Of(&o)
	shared.Warn = warn
	private.Set(&o, shared)

	if o.ClientID, err = c.id(id); err != nil {
		return lockClient{}, err
	}
	client, err := c.client(o)
	if err != nil {
		return lockClient{}, err
	}

	switch {
	case c.key == nil && id == "":
		return lockClient{Client: client, submit: client.Submit}, nil
	case c.isAdmin() && id == "":
		return lockClient{Client: client, submit: client.SubmitAsAdmin}, nil
	}
	session, err := client.Session(client.ID())
	submit := func(ctx context.Context, op []byte) (pbftclient.Result, error) { return submitShared(ctx, session, op) }
	return lockClient{Client: client, submit: submit}, err
}
