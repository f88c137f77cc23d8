package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// maxStdin is the maximum size, in bytes, of an operation read from standard input. The cluster enforces a lower limit,
// and reports it when it is exceeded.
const maxStdin = 64 << 20

const clientUsage = "the client `ID` (default: the name in the key file, or a random id if there is no key)"

// submitOptions are the flags of submit.
type submitOptions struct {
	client      string
	number      uint64
	numberGiven bool
	session     uint64
	since       uint64
	key         string // key is the idempotency key, or empty.
	read        bool
	fail        bool
	json        *bool
	timeout     time.Duration
	proofFile   string
	proof       *pbftv1.ProveResponse // proof is the proof of the last read, if proofFile is set.
	repeated    bool                  // repeated is set if an earlier command with the key has executed the operation.
	last        nameJSON              // last names the command's latest request, once that has been executed.
	opened      *pbftclient.Session   // opened is the session that all operations of the command use.
}

func (p *program) submitCommand() *cobra.Command {
	var o submitOptions
	cmd := &cobra.Command{
		Use:   "submit [OP]",
		Short: "Submit an operation and print its result",
		Long: `submit orders the operation OP, and prints the result on which f+1 replicas agree.
If OP is - or missing, the operation is all of standard input, including newlines. Only
a get, delete or list of the application kv loses the line break that follows its key.
The result is printed byte for byte, and followed by a newline only on a terminal.

Name the write with --idempotency-key, and you can repeat the command after any failure:
the operation is executed only once, and each run prints the first result. Without it,
each command is a new request. docs/reference/requests.md#request-numbers explains --number, --session and --since.

Exit codes: 0 executed; 3 refused; 4 the outcome is unknown; 5 expired, and may
have been executed; 6 never executed, because its number is used or closed;
8 executed, but the application has refused it: the result begins with ERROR, or a
condition, a min or a cas of kv does not hold. "` + p.names.Self + ` help all" lists the others.`,
		Example: p.names.Example("submit --idempotency-key order-18 'put size 3'"),
		Args:    cli.Args(0, 1, "one operation, quoted if it has spaces"),
		PreRunE: o.check,
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			op, err := p.operation(ctx, c, o.timeout, args)
			if err != nil {
				return err
			}
			ctx, cancel := c.withTimeout(ctx, o.timeout)
			defer cancel()
			return o.explainRepeat(p.submit(ctx, c, &o, op))
		}),
	}
	o.define(cmd.Flags())
	cmd.Flags().StringVar(&o.proofFile, "proof", "", proofUsage)
	o.json = cli.JSONFlag(cmd)
	cmd.Flags().BoolVar(&o.read, "read", false, "treat OP as a read, which is faster, and is refused if it would write")
	cmd.Flags().BoolVar(&o.fail, "fail", true, "exit with 8 if the application refuses OP; --fail=false exits with 0")
	return cmd
}

func (o *submitOptions) define(fs *pflag.FlagSet) {
	fs.SortFlags = false
	fs.StringVar(&o.key, keyFlag, "", "a `KEY` that names this write, so that repeating the command does not repeat it")
	fs.StringVar(&o.client, "client", "", clientUsage)
	fs.Uint64Var(&o.number, "number", 0, "the request's `NUMBER`, which this client may use only once (default: "+
		"a free one)")
	defineRetryFlags(fs, &o.session, &o.since)
	fs.DurationVar(&o.timeout, "timeout", 10*time.Second, "wait this `DURATION` for the replicas")
}

// check validates the flags without contacting the cluster.
func (o *submitOptions) check(cmd *cobra.Command, _ []string) error {
	o.numberGiven = cmd.Flags().Changed("number")
	if o.client != "" {
		if err := request.CheckClient(o.client); err != nil {
			return cli.Misused(fmt.Errorf("--client: %w", err))
		}
	}
	if o.number > request.MaxNumber {
		return cli.Misused(fmt.Errorf("--number must be between 0 and %[2]d, got %[1]d", o.number, uint64(request.MaxNumber)))
	}
	if o.read && o.numberGiven {
		return cli.Misused(errors.New("--read orders nothing, so it takes no --number"))
	}
	if o.session != 0 && !o.numberGiven {
		return cli.Misused(errors.New("--session identifies an earlier request, so it needs that request's --number"))
	}
	if err := o.checkIdempotencyKey(cmd); err != nil {
		return err
	}
	if err := checkSince(o.session, o.since); err != nil {
		return err
	}
	return checkTimeout(o.timeout)
}

func checkTimeout(d time.Duration) error {
	if d <= 0 {
		return cli.Misused(fmt.Errorf("--timeout must be positive, got %v", d))
	}
	return nil
}

var errNotARead = coded{
	error: errors.New("the operation is not a read, so it was not executed: submit it without --read"),
	code:  exitRefused,
}

var errLogHasNoReads = coded{
	error: errors.New(`the operation is not a read, because the application "log" has none, so it was not executed; ` +
		`for a key-value store, create a cluster with "pbftd init DIR --app kv"`),
	code: exitRefused,
}

// notARead returns the error for a read that would write. On a log, the usual advice would append the read to the log.
func (c *cluster) notARead(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := c.withTimeout(ctx, timeout)
	defer cancel()

	if application, _ := c.application(ctx); application == "log" {
		return errLogHasNoReads
	}
	return errNotARead
}

// errAnswered returns the error for an operation that the application has refused. Its result is printed separately.
func errAnswered(refused *pbftclient.ApplicationError) error {
	wording := private.Of(refused)
	text := cmp.Or(wording.Shown, "the operation was executed, and the application answered with an error")
	if wording.Advice != "" {
		text += "\n" + wording.Advice
	}
	return coded{error: errors.New(text), code: exitApplication}
}

// executedAnyway returns nil for the errors that come with the result of an executed operation, and otherwise err.
func executedAnyway(err error) error {
	if errors.As(err, new(*pbftclient.ApplicationError)) || errors.Is(err, pbftclient.ErrResultGone) {
		return nil
	}
	return err
}

func (p *program) submit(ctx context.Context, c *cluster, o *submitOptions, op []byte) error {
	client, r, err := o.order(ctx, c, op)
	refused, isRefused := errors.AsType[*pbftclient.ApplicationError](err)
	err = executedAnyway(err)

	if *o.json {
		if err := p.printSubmitted(client, o, &r, isRefused, err); err != nil {
			return err
		}
	}
	if errors.Is(err, pbftclient.ErrNotARead) {
		return c.notARead(ctx, o.timeout)
	}
	if errors.As(err, new(*pbftclient.RefusedError)) && c.key != nil && request.NameOf(client) != request.AdminClient &&
		slices.Contains(c.cfg.Admins, c.publicKey()) {
		return fmt.Errorf("%w\nthis is an administrator's key, which needs no grant with --client %s",
			err, request.AdminClient)
	}
	if err != nil {
		return p.howToRetry(err, client, o)
	}
	if err := o.saveProof(ctx, c, client, r.Number); err != nil && o.read {
		return err
	} else if err != nil { // The cause must not set an exit code which says that nothing was executed.
		return fmt.Errorf("the operation was executed, but its proof was not saved: %s\n\"%s\" prints it",
			err.Error(), p.line("receipt", client, r.Number))
	}

	if r.Gone && !isRefused { // The beginning of a refusal is as good as all of it.
		return errGone(client, &r)
	}

	if !*o.json {
		if err := p.printResult(r.Value); err != nil {
			return err
		}
	}
	if !o.fail {
		return nil
	}
	if isRefused {
		if !*o.json && !cli.IsTerminal(p.stdout) && !bytes.HasSuffix(r.Value, []byte("\n")) && sameFile(p.stdout, p.stderr) {
			fmt.Fprintln(p.stderr) // Otherwise the message would continue the result's line.
		}
		return errAnswered(refused)
	}
	return c.etcdFailure(r.Value)
}

// printSubmitted prints the outcome of a submission as JSON. It prints nothing if the request was certainly not
// executed.
func (p *program) printSubmitted(client string, o *submitOptions, r *pbftclient.Result, refused bool, err error) error {
	out := requestJSON{Client: client, Refused: refused}
	var unknown *pbftclient.UnknownError
	switch {
	case errors.As(err, &unknown) && o.key != "": // Retrying the number alone would drop the key.
		out.Status = "unknown"
	case errors.As(err, &unknown):
		out.Status = "unknown"
		out.Client = unknown.Client
		out.Number = &unknown.Number
		out.retryJSON = retryJSON{Session: unknown.Session, Since: unknown.Since}
	case errors.Is(err, pbftclient.ErrExpired):
		out.Status = "expired"
	case err != nil:
		return nil
	case o.read:
		out.Status = "read"
		out.N = r.N
		out.resultJSON = resultAsJSON(r.Value, r.Gone, r.Digest[:])
	default:
		out.Status = "executed"
		out.Repeated = o.repeatedJSON()
		out.Number = &r.Number
		out.N = r.N
		out.resultJSON = resultAsJSON(r.Value, r.Gone, r.Digest[:])
		out.addBeginning(r)
	}

	return cli.WriteJSON(p.stdout, out)
}

// order submits the operation with the given number, or with a free one. It also returns
// the client id that it used.
func (o *submitOptions) order(
	ctx context.Context, c *cluster, op []byte,
) (client string, r pbftclient.Result, err error) {
	if err := o.checkProof(c); err != nil {
		return "", r, err
	}
	if o.key != "" && !o.read {
		return o.orderOnce(ctx, c, op)
	}
	if c.isAdmin() && o.client == "" && !o.read && !o.numberGiven {
		r, err = c.submitAsAdmin(ctx, op)
		return c.name, r, err
	}
	if o.opened == nil {
		if o.opened, err = c.session(o.client); err != nil {
			return "", r, err
		}
	}

	s := o.opened
	switch {
	case o.read && o.proofFile != "":
		r, o.proof, err = s.ReadProved(ctx, op)
	case o.read:
		r, err = s.Read(ctx, op)
	case o.session != 0:
		r, err = s.Send(ctx, pbftclient.RequestID{Client: s.ID(), Number: o.number, Session: o.session, Since: o.since}, op)
	case o.numberGiven:
		r, err = s.SubmitNumber(ctx, o.number, op)
	case o.client != "" || c.key != nil: // Other programs may be using the same id at the same time.
		r, err = submitShared(ctx, s, op)
	default:
		r, err = s.Submit(ctx, op)
	}
	return s.ID(), r, err
}

// submitShared orders an operation under a client id that other commands may be using at the same time.
func submitShared(ctx context.Context, s *pbftclient.Session, op []byte) (pbftclient.Result, error) {
	r, err := private.Of(s).SubmitShared(ctx, op)
	return pbftclient.Result(r), err
}

// operation returns the operation given as an argument, or reads it from standard input.
func (p *program) operation(ctx context.Context, c *cluster, timeout time.Duration, args []string) ([]byte, error) {
	if len(args) == 1 && args[0] != "-" {
		return []byte(args[0]), nil
	}

	op, err := p.readStdin(ctx)
	line, endsInKey := lineWithKey(op)
	if err != nil || !endsInKey {
		return op, err
	}

	ctx, cancel := c.withTimeout(ctx, timeout)
	defer cancel()
	application, err := c.application(ctx)
	if application == "kv" {
		return line, nil
	}
	return op, err
}

// lineWithKey cuts off the line break that echo adds, and reports whether kv would have taken it for part of a key.
func lineWithKey(op []byte) (line []byte, ok bool) {
	line = bytes.TrimRight(op, "\r\n")
	ok = bytes.HasSuffix(op, []byte("\n"))

	verb, _, _ := bytes.Cut(line, []byte(" "))
	return line, ok && slices.Contains([]kvop.Verb{kvop.Get, kvop.Delete, kvop.List}, kvop.Verb(verb))
}

// readStdin returns all of standard input.
func (p *program) readStdin(ctx context.Context) ([]byte, error) {
	op, err := unlessStopped(ctx, func() ([]byte, error) { return io.ReadAll(io.LimitReader(p.stdin, maxStdin+1)) })
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("standard input: %w", err)
	}
	if len(op) > maxStdin {
		return nil, coded{
			error: fmt.Errorf("standard input has more than %d bytes, which is the limit for one operation", maxStdin),
			code:  exitRefused,
		}
	}
	return op, nil
}

// printResult writes a result to standard output exactly as it is. On a terminal, however, it escapes control
// characters and adds a newline.
func (p *program) printResult(value []byte) error {
	value = cli.ForOutput(p.stdout, value)
	if cli.IsTerminal(p.stdout) {
		value = append(bytes.Clone(value), '\n')
	}
	return p.print(value)
}

// sameFile reports whether two writers lead to the same file or pipe, as they do after 2>&1.
func sameFile(a, b io.Writer) bool {
	stat := func(w io.Writer) os.FileInfo {
		f, ok := w.(*os.File)
		if !ok {
			return nil
		}
		info, _ := f.Stat() // os.SameFile reports false for nil.
		return info
	}
	return os.SameFile(stat(a), stat(b))
}
