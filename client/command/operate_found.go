package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// foundPoll is the time between two rounds of questions to the replicas.
const foundPoll = 200 * time.Millisecond

// foundJSON is the output of found --json.
type foundJSON struct {
	Status string `json:"status"` // Status is "founded", or "running" if there was nothing to do.
	DryRun bool   `json:"dry_run"`
}

func (p *program) foundCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "found",
		Short: "Found a new cluster, once its replicas have started",
		Long: `found orders the replicas of a new cluster to begin with an empty state, and waits until
they have. Without that order, a replica that has keys but no data only joins a running
cluster, because it cannot tell the first day from the loss of its disk.

As many administrators as admin_quorum says must run found, in any order. An order
stands until the replica restarts. A file with several administrators must name that
setting. If clients have no keys, run found on each host instead, where it uses the
replica's own key.

found gives no order while any replica is silent or has executed a batch. Use --without
to leave out a replica that will start later, or that lies. On a running cluster, found
changes nothing, and succeeds.

Once the cluster runs, found copies the configuration to pbft.yaml.original, which audits
need. Keep that copy, because found never founds a cluster beside it.

Exit codes: 0 the cluster runs; 1 it must not be founded, or does not run in time;
3 the key cannot give the order; 10 the order stands, but others must give it too.`,
		Args: cli.Args(0, 0, "no arguments"),
	}
	without := cmd.Flags().IntSlice("without", nil, "neither ask nor wait for the replicas with these `INDEXES`")
	asJSON := cli.JSONFlag(cmd)
	f := &founder{p: p, dryRun: cli.DryRunFlag(cmd)}

	p.runWithTimeout(cmd, waitTimeout, "the cluster to run", func(ctx context.Context, c *cluster, _ []string) error {
		f.c = c
		if err := f.leaveOut(*without); err != nil {
			return err
		}
		if err := f.found(ctx); err != nil {
			return err
		}
		return f.conclude(*asJSON)
	})

	checkFlags := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error { return cmp.Or(checkFlags(cmd, args), f.takeHostKey()) }
	return cmd
}

// A founder carries out one run of the command found.
type founder struct {
	p       *program
	c       *cluster
	dryRun  *bool
	without quorum.Set
	hostKey keys.Signer // hostKey is a replica's key, which gives the order if the cluster has no administrators.

	ordered bool  // ordered is set once the order has been given, or in a dry run once it would have been.
	history error // history is set for good once a replica has shown that the cluster has run.
}

// takeHostKey reads the replica's key if clients have no keys. The other calls to such a cluster must show none.
func (f *founder) takeHostKey() (err error) {
	o := &f.p.options
	file, _, failed := config.LoadForClient(o.config)
	if failed != nil || file.Signed() || !file.Keyed() {
		return nil //nolint:nilerr // The command loads the file again, and then reports the error.
	}

	if name := cmp.Or(o.key, o.hostKey()); name != "" {
		o.key = ""
		if f.hostKey, _, err = cli.ReadSigner(name); err != nil {
			return cli.BadConfig(err)
		}
	}
	return nil
}

// leaveOut applies --without.
func (f *founder) leaveOut(indexes []int) error {
	if f.c.file == nil {
		return cli.Misused(errors.New("found needs the configuration file, so specify it with -c"))
	}

	for _, i := range indexes {
		if err := f.c.checkIndex(i); err != nil {
			return err
		}
		f.without = f.without.With(i)
	}
	if most := f.c.file.F(); f.without.Len() > most {
		return cli.Misused(fmt.Errorf("--without names %d replicas, but the others are a quorum only if it names "+
			"at most %d", f.without.Len(), most))
	}
	return nil
}

// found returns nil once the cluster runs. It repeats all checks before each order, because a replica that has
// restarted needs the order again.
func (f *founder) found(ctx context.Context) error {
	obstacle := errors.New("the replicas have not answered")
	announced := false
	for {
		s := f.survey(ctx)
		if ctx.Err() != nil {
			return f.giveUp(ctx, obstacle)
		}

		running := f.c.voters().Decide(s.voting)
		switch {
		case running && (!f.ordered || s.ready == s.asked):
			return nil
		case running:
			obstacle = nil // The others may yet become ready.
		default:
			err := f.advance(ctx, s)
			if isFinal(err) {
				return err
			}
			if *f.dryRun && f.ordered {
				return nil
			}
			if ctx.Err() == nil {
				obstacle = err
			}
		}

		if isPending(obstacle) && !announced {
			f.p.names.Notef(f.p.stderr, "%v", obstacle)
			announced = true
		}
		wait.Sleep(ctx, foundPoll)
	}
}

// giveUp returns the outcome once the time is up. obstacle is nil if the cluster runs.
func (f *founder) giveUp(ctx context.Context, obstacle error) error {
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return context.Cause(ctx)
	case isPending(obstacle):
		return fmt.Errorf("%w; once they have, run this command again", obstacle)
	}
	return obstacle
}

// isFinal reports whether waiting would not remove an obstacle.
func isFinal(err error) bool {
	_, hasCode := errors.AsType[coded](err)
	return hasCode && !isPending(err)
}

// isPending reports whether all that is missing is the order of somebody else.
func isPending(err error) bool {
	c, _ := errors.AsType[coded](err)
	return c.code == exitProposed
}

// A survey holds what the replicas that were asked say about themselves.
type survey struct {
	asked, voting, ready quorum.Set
	waiting              quorum.Set // waiting holds the replicas that have no data, and no right to found.
	unusable             error      // unusable describes the first replica that is silent, or of another cluster.
}

// survey asks all replicas that have not been left out for their status.
func (f *founder) survey(ctx context.Context) (s survey) {
	c := f.c
	for i, a := range askSome(ctx, c, func(i int) bool { return !f.without.Has(i) }, clusterview.GetStatus) {
		s.asked = s.asked.With(i)
		if a.Err == nil && !c.file.Derived() && !bytes.Equal(a.Value.GetClusterId(), c.file.ClusterID[:]) {
			a.Err = fmt.Errorf("its file has the cluster_id %.32x", a.Value.GetClusterId())
		}
		if a.Err != nil {
			s.unusable = cmp.Or(s.unusable, fmt.Errorf("replica %d must answer first, because it may hold the cluster's "+
				"data: %w. If the cluster has never run, and that replica will start later, add --without %[1]d", i, a.Err))
			continue
		}
		f.classify(&s, i, a.Value)
	}

	// The members of a running cluster may have changed since the file was written. If that cannot be found out, the
	// silent replicas remain the obstacle.
	if s.unusable != nil && f.history != nil {
		_ = c.Resolve(ctx, clusterview.AskTimeout)
	}
	return s
}

// classify adds the status of replica i to a survey.
func (f *founder) classify(s *survey, i int, status *pbftv1.GetStatusResponse) {
	switch status.GetStatus() {
	case pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL, pbftv1.ReplicaStatus_REPLICA_STATUS_CHANGING:
		s.voting = s.voting.With(i)
		if status.GetStatusReason() == "" {
			s.ready = s.ready.With(i)
		}
	case pbftv1.ReplicaStatus_REPLICA_STATUS_LEARNER:
		s.waiting = s.waiting.With(i)
	default:
	}

	// Having joined does not count, or a founding that was interrupted could not be completed.
	if batch := max(status.GetLastExecuted(), status.GetLastCommitted(), status.GetLowWatermark()); batch > 0 {
		f.history = cmp.Or(f.history, fmt.Errorf("replica %d has reached batch %d, so the cluster has run, and must not "+
			"be founded again. If too many replicas have lost their data, see docs/recovery.md", i, batch))
	}
}

// advance gives the order if nothing speaks against it, and returns why the cluster does not run yet.
func (f *founder) advance(ctx context.Context, s survey) error {
	if f.c.file.Signed() && !slices.Contains(f.c.file.Admins, f.c.publicKey()) {
		return coded{error: errors.New("only a key that is listed under admins can found the cluster"), code: exitRefused}
	}

	objection := cmp.Or(f.history, f.checkFiles())
	if objection == nil && s.unusable != nil {
		return s.unusable
	}

	// A replica may know of a history that its status does not show, so all are asked before any is ordered.
	var missing uint32
	if objection == nil {
		_, objection = f.order(ctx, s.waiting, true)
	}
	if objection == nil && s.waiting != 0 {
		f.ordered = true
		missing, objection = f.order(ctx, s.waiting, *f.dryRun)
	}

	// Unless too many replicas wait, this may just be a cluster that is restarting, or that has begun this moment.
	switch {
	case objection != nil && !isFinal(objection) && !f.ordered && f.c.voters().Vouch(s.waiting):
		return coded{error: objection, code: exitFailed}
	case objection != nil:
		return objection
	case missing > 0:
		return coded{code: exitProposed, error: fmt.Errorf("the replicas have your order, and wait for other "+
			"administrators to give it too (%d more)", missing)}
	case f.hostKey != nil && s.waiting.Without(f.hostReplica()) != 0:
		return coded{code: exitProposed, error: errors.New("your replica has the order, and the operators of the others " +
			"must give it to theirs")}
	}
	return fmt.Errorf("the replicas have not begun in time; \"%s\" says why", f.p.line("status"))
}

// checkFiles returns an error if the caller's files show that the cluster has run, or cannot found one.
func (f *founder) checkFiles() error {
	c := f.c
	if err := f.checkOwnership(); err != nil {
		return err
	}
	if kept := cli.OldestVersion(c.path); kept != "" {
		return fmt.Errorf("%s shows that the cluster has run, so it must not be founded again. If too many replicas have "+
			"lost their data, see docs/recovery.md. If that file belongs to another cluster, move it away", kept)
	}
	if c.file.Keyed() && c.file.Derived() && founding.IsFirstFile(c.file) {
		return fmt.Errorf("%s has no cluster_id, so the id would be that of any earlier cluster with the same replicas. "+
			"If the cluster has never run, give every copy the same cluster_id of 64 random hexadecimal digits, "+
			"and start the replicas with empty data directories", c.path)
	}
	return founding.CheckFile(c.file)
}

// checkOwnership returns an error if the founding file that was kept is another cluster's, such as a rehearsal's.
func (f *founder) checkOwnership() error {
	kept := cli.OldestVersion(f.c.path)
	other, _, _ := config.LoadForClient(kept) // A file that cannot be read may be this cluster's.
	if other == nil || other.Derived() || other.ClusterID == f.c.file.ClusterID || !founding.IsFirstFile(f.c.file) {
		return nil
	}
	return fmt.Errorf("%s belongs to another cluster, with the id %x: move it away, and run this command again",
		kept, other.ClusterID[:])
}

// order gives the order to the waiting replicas that accept this key, and returns the highest number of orders that one
// of them still needs.
func (f *founder) order(ctx context.Context, waiting quorum.Set, dryRun bool) (missing uint32, err error) {
	in := &pbftv1.FoundRequest{ClusterId: f.c.file.ClusterID[:], DryRun: dryRun}
	call := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.FoundResponse, error) {
		return pbftv1.NewClusterServiceClient(g).Found(ctx, in)
	}
	if !f.c.file.Signed() {
		return 0, f.orderOwn(ctx, waiting, call)
	}

	for i, a := range askSome(ctx, f.c, waiting.Has, call) {
		missing = max(missing, a.Value.GetMissing())
		err = cmp.Or(err, refusalOf(i, a.Err))
	}
	return missing, err
}

// orderOwn is like order, for a cluster without administrators.
func (f *founder) orderOwn(
	ctx context.Context, waiting quorum.Set, call clusterview.Query[*pbftv1.FoundResponse],
) error {
	own := f.hostReplica()
	switch {
	case waiting == 0, own >= 0 && !waiting.Has(own):
		return nil
	case own < 0:
		return coded{code: exitRefused, error: errors.New("the cluster has no administrators, so each replica needs the " +
			"order from its own key: specify that key's file with --key")}
	}

	dialer := membership.Dialer{Key: f.hostKey, Name: keys.ReplicaName, Options: f.c.Dialer.Options}
	link, err := dialer.Dial(f.c.Known.Endpoint(own))
	if err != nil {
		return err
	}
	defer func() { _ = link.Close() }()
	_, err = call(ctx, link)
	return refusalOf(own, err)
}

// hostReplica returns the index of the replica whose key is hostKey, or -1.
func (f *founder) hostReplica() int {
	return (&cluster{key: f.hostKey, cfg: f.c.file}).ownReplica()
}

// refusalOf describes the error of replica i, which may be nil, in answer to the order.
func refusalOf(i int, err error) error {
	if err == nil {
		return nil
	}

	described := fmt.Errorf("replica %d has not taken the order: %s", i, clusterview.Describe(err))
	if clusterview.Denied(err) {
		return coded{error: described, code: exitRefused}
	}
	return described
}

// conclude keeps the founding file, and reports that the cluster runs.
func (f *founder) conclude(asJSON bool) error {
	c := f.c
	if !*f.dryRun && c.file.Keyed() && founding.IsFirstFile(c.file) {
		if err := f.checkOwnership(); err != nil {
			return fmt.Errorf("the cluster is running, but its founding file cannot be kept: %w", err)
		}

		switch kept, err := cli.KeepOriginal(c.path); {
		case err != nil:
			f.p.names.Notef(f.p.stderr, "warning: cannot copy the founding file: %v; keep one for audits, and never run "+
				"this command for this cluster again", err)
		case kept != "":
			f.p.names.Notef(f.p.stderr, "kept the founding file as %s, for audits and against a second founding", kept)
		}
	}

	out := foundJSON{Status: "founded", DryRun: *f.dryRun}
	text := "the cluster has been founded, and is running\n"
	switch {
	case !f.ordered:
		out.Status = "running"
		text = "the cluster is already running\n"
	case *f.dryRun:
		text = "dry run: the replicas would take the order to found the cluster\n"
	}
	return f.p.report(asJSON, out, []byte(text))
}
