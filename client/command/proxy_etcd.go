package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/client/etcdproxy"
	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// usualViewChangeTimeout is assumed for a cluster that is given by --replicas, without a configuration file.
const usualViewChangeTimeout = 2 * time.Second

// etcdOptions are the flags of serve that concern etcd's API.
type etcdOptions struct {
	etcdproxy.Flags
	address string
	given   bool // given is set by check if the proxy is to serve etcd's API.

	entrance *etcdproxy.Entrance // entrance is set by check otherwise.
}

func (o *etcdOptions) define(fs *pflag.FlagSet) {
	fs.StringVar(&o.address, "etcd", "", "serve etcd's API at `ADDRESS`, which is HOST:PORT or unix:PATH")
	o.Define(fs)
}

// check validates the flags without contacting the cluster, and loads the certificates.
func (o *etcdOptions) check(cmd *cobra.Command, log *slog.Logger) (err error) {
	short := cmd.Flags().Changed("etcd")
	long := cmd.Flags().Changed(etcdproxy.ListenFlag)
	o.given = short || long
	switch {
	case !o.given:
		o.entrance, err = o.CheckJSON(cmd.Flag("listen").Value.String(), log)
		return err
	case cmd.Flags().Changed("listen"):
		return cli.Misused(errors.New("etcd's API and --listen cannot be combined; run one proxy for each API"))
	case short && long:
		return cli.Misused(fmt.Errorf("--etcd and --%s cannot be combined; give all addresses to the latter",
			etcdproxy.ListenFlag))
	case short: // Released command lines must not pick up variables that were meant for etcd or its clients.
		o.Listen = []string{o.address}
	default:
		if err := o.ReadEnv(); err != nil {
			return err
		}
	}
	return o.Check(log)
}

func (p *program) serveEtcd(
	ctx context.Context, c *cluster, o *etcdOptions, name string, stopDelay time.Duration,
) error {
	if c.key == nil && name != "" {
		return cli.Misused(errors.New("--client names the holder of a key, but clients have no keys in this cluster"))
	}
	if err := c.needsEtcd(ctx); err != nil {
		return err
	}
	c.preferOwnID() // The cluster may have a higher admin_quorum than the file.
	name, err := c.id(name)
	if err != nil {
		return err
	}
	options := p.proxyOptions(c, name)
	etcdproxy.Configure(&options)
	client, err := c.client(options)
	if err != nil {
		return err
	}
	proxy, err := o.Open(p.patientListen(ctx))
	if err != nil {
		return fmt.Errorf("%w (choose another address)", err)
	}

	proxy.Client = client
	proxy.Key = c.key
	proxy.Succession = p.succession(c, options)
	proxy.Name = name
	proxy.StopDelay = stopDelay
	proxy.Logger = p.log
	proxy.Config = cmp.Or(c.cfg, &config.Config{ViewChangeTimeout: usualViewChangeTimeout})
	proxy.Ready = func() { p.announce("Serving etcd's API at %s.", strings.Join(proxy.Endpoints, " and ")) }
	if err = proxy.Serve(ctx); request.Lacks(err, request.RightSubmit) {
		return fmt.Errorf("%w; for a key that may only read, add --read-only", err)
	}
	return err
}

// needsEtcd returns an error unless the cluster runs the etcd application. If the replicas do not say what they run,
// because they are down or the key lacks the right to read, it relies on the configuration.
func (c *cluster) needsEtcd(ctx context.Context) error {
	machineOf := (*pbftv1.GetStatusResponse).GetStateMachine
	answer, err := clusterview.AskAgreedOn(ctx, &c.View, clusterview.GetStatus, machineOf)
	machine := machineOf(answer)
	if err != nil {
		if c.cfg == nil {
			return err
		}
		machine = c.cfg.StateMachine
	}
	if err := etcdproxy.CheckApplication(machine); err != nil {
		return cli.BadConfig(err)
	}
	return nil
}

// revisionJSON is the output of bump-revision --json.
type revisionJSON struct {
	Revision int64 `json:"revision"` // Revision is the new revision.
	DryRun   bool  `json:"dry_run,omitempty"`
	nameJSON
}

func (p *program) bumpCommand() *cobra.Command {
	o := submitOptions{}
	cmd := &cobra.Command{
		Use:   "bump-revision AMOUNT",
		Short: "Raise the revision of an etcd store",
		Long: `bump-revision adds AMOUNT to the store's revision, and compacts its whole history.

Run it if etcd's clients have seen later revisions than the store has, for example after
importing an old snapshot. Clients that cache keys, such as Kubernetes, would otherwise
mistake new writes for ones that they have already seen. Choose an AMOUNT that exceeds
the number of lost writes, for example 1000000000. A restore needs no such command.`,
		Args:    cli.Args(1, 1, "one number"),
		PreRunE: o.check,
	}
	o.define(cmd.Flags())
	asJSON := cli.JSONFlag(cmd)
	dryRun := cli.DryRunFlag(cmd)
	cmd.RunE = p.withCluster(func(ctx context.Context, c *cluster, args []string) error {
		amount, err := strconv.ParseInt(args[0], 10, 64)
		raise := op.Op{Kind: op.KindRaise, Revision: amount}
		if err != nil || raise.Validate() != op.OK {
			return cli.Misused(fmt.Errorf("AMOUNT must be between 1 and %d, got %q", int64(op.MaxRaisedRevision), args[0]))
		}
		ctx, cancel := c.withTimeout(ctx, o.timeout)
		defer cancel()
		if *dryRun {
			return p.rehearseBump(ctx, c, &o, amount, *asJSON)
		}
		revision, err := p.bump(ctx, c, &o, &raise)
		switch {
		case err != nil:
			return err
		case *asJSON:
			return cli.WriteJSON(p.stdout, revisionJSON{Revision: revision, nameJSON: o.last})
		}
		return p.print(fmt.Appendf(nil, "The revision is now %d.\n", revision))
	})
	return cmd
}

// rehearseBump reads the store's revision, and prints what it would be after being raised by amount.
func (p *program) rehearseBump(ctx context.Context, c *cluster, o *submitOptions, amount int64, asJSON bool) error {
	o.read = true
	now, err := p.bump(ctx, c, o, &op.Op{Kind: op.KindStatus})
	if err != nil {
		return err
	}
	if most := op.MaxRaisedRevision - now; amount > most {
		return coded{
			error: fmt.Errorf("the revision is %d, and can rise by at most %d", now, most),
			code:  exitApplication,
		}
	}
	text := fmt.Appendf(nil, "dry run: the revision would rise from %d to %d\n", now, now+amount)
	return p.report(asJSON, revisionJSON{Revision: now + amount, DryRun: true}, text)
}

// bump submits the given operation, and returns the store's resulting revision.
func (p *program) bump(ctx context.Context, c *cluster, o *submitOptions, raise *op.Op) (int64, error) {
	if err := c.needsEtcd(ctx); err != nil {
		return 0, err
	}
	client, answer, err := o.order(ctx, c, raise.Encode())
	if err != nil {
		return 0, p.howToRetry(err, client, o)
	}
	o.last = nameJSON{Client: client, Number: &answer.Number}

	r, err := op.DecodeResult(answer.Value)
	if err != nil {
		return 0, err
	}
	if r.Error != op.OK {
		return 0, coded{error: r.Error, code: exitApplication}
	}
	return r.Revision, nil
}
