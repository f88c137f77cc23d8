package pbftbackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// checkpointTimeout limits the wait for a stable checkpoint. An idle cluster has to order a few hundred empty batches
	// to reach one, and a view change may intervene.
	checkpointTimeout = time.Minute

	// checkpointPause is the interval at which the replicas are asked whether the checkpoint is stable.
	checkpointPause = 20 * time.Millisecond

	// quorumPause is the interval between checks that a quorum is still available to create the checkpoint. quorumGrace is
	// how long the quorum may be missing, since links go down briefly when an epoch begins.
	quorumPause = 500 * time.Millisecond
	quorumGrace = 3 * time.Second
)

// withoutQuorum is the advice that errors give if a cluster cannot create a checkpoint.
const withoutQuorum = `If the replicas cannot be brought back, "pbftd recover seal" recovers the cluster from the ` +
	`data that is left: see docs/recovery.md. "pbft backup --stable" needs only one replica, but may lack the ` +
	`newest requests`

// A source is a replica to ask for a backup, together with the lowest sequence number that is acceptable for its state.
type source struct {
	index int
	n     uint64
}

// sources are the replicas to ask for a backup, in order.
type sources struct {
	replicas []source

	// reached is the last batch that may have been ordered. It is set only with --stable, when the sources' states may be
	// older than that. claimants holds the voters that report having reached it.
	reached   uint64
	claimants quorum.Set
}

// prepared is a replica's answer to PrepareBackup.
type prepared = clusterview.Answer[*pbftv1.PrepareBackupResponse]

// prepare returns a query that asks a replica to work towards the checkpoint at n, or towards the next one if n is 0.
func prepare(n uint64) clusterview.Query[*pbftv1.PrepareBackupResponse] {
	return func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.PrepareBackupResponse, error) {
		return pbftv1.NewBackupServiceClient(g).PrepareBackup(ctx, &pbftv1.PrepareBackupRequest{N: n})
	}
}

// prepareAll asks all replicas for the next checkpoint. It fails if they refuse this client, since
// waiting for a quorum or recovering the cluster would not help then.
func (j *job) prepareAll(ctx context.Context) ([]prepared, error) {
	answers := clusterview.AskAll(ctx, j.View, prepare(0))
	var refusals quorum.Tally[string]
	for i, a := range answers {
		if errors.Is(a.Err, clusterview.ErrDenied) {
			refusals.Add(i, a.Err.Error())
		}
	}
	served := slices.ContainsFunc(answers, func(a prepared) bool { return a.Err == nil })
	if voters := j.Voters(); voters.Decide(refusals.Heard()) || (voters.Vouch(refusals.Heard()) && !served) {
		reason := quorum.Explain(&refusals, voters)
		if j.history {
			reason = request.AlsoAdd(reason, request.RightHistory)
		}
		return nil, refusal(reason)
	}
	return answers, nil
}

// askAnswering sends a query only to the replicas that answered before, so that an unresponsive replica costs one
// timeout rather than one per query. The other replicas keep their earlier errors.
func askAnswering[T any](
	ctx context.Context, v *clusterview.View, before []prepared, ask clusterview.Query[T],
) []clusterview.Answer[T] {
	answers := make([]clusterview.Answer[T], len(before))
	var wg sync.WaitGroup
	for i := range answers {
		answers[i].Err = before[i].Err
		if answers[i].Err == nil {
			wg.Go(func() { answers[i].Value, answers[i].Err = clusterview.AskOne(ctx, v, i, ask) })
		}
	}
	wg.Wait()
	return answers
}

// stableStates returns the replicas that have a stable checkpoint, the newest first.
func (j *job) stableStates(ctx context.Context) (at sources, err error) {
	answers, err := j.prepareAll(ctx)
	if err != nil {
		return at, err
	}
	var reasons quorum.Reasons
	for i, a := range answers {
		switch {
		case j.Addrs[i] == "":
		case a.Err != nil:
			reasons.AddError(i, j.Addrs[i], a.Err)
		// Hold the replica to the checkpoint that it claims. Otherwise it could claim a high sequence number in order to be
		// asked first, and then send an old state.
		case a.Value.GetStable() > 0:
			at.replicas = append(at.replicas, source{index: i, n: a.Value.GetStable()})
		}
	}
	if len(at.replicas) == 0 {
		return at, errors.Join(reasons.Err(),
			errors.New(`no replica that answers has a stable checkpoint; `+
				`"pbftd recover seal" recovers a cluster from its data directories: see docs/recovery.md`))
	}
	slices.SortStableFunc(at.replicas, func(a, b source) int { return cmp.Compare(b.n, a.n) })
	statuses := askAnswering(ctx, j.View, answers, clusterview.GetStatus)
	progress := func(i int) (uint64, bool) {
		s := statuses[i]
		return max(s.Value.GetLastExecuted(), s.Value.GetLastCommitted()), s.Err == nil
	}
	// If no quorum has answered, the highest claim is the only evidence available.
	var covered bool
	at.reached, covered = j.Voters().Covering(progress)
	if !covered {
		for i := range j.Voters().All() {
			n, _ := progress(i)
			at.reached = max(at.reached, n)
		}
	}
	at.claimants = j.Voters().Where(func(i int) bool { n, _ := progress(i); return n >= at.reached })
	return at, nil
}

// currentStates waits until f+1 voters have a stable checkpoint that includes every request answered so far. It returns
// those voters with the primary last, because the primary is the busiest.
func (j *job) currentStates(ctx context.Context) (at sources, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, checkpointTimeout,
		fmt.Errorf("no checkpoint became stable for %v; \"pbft status\" shows why. %s", checkpointTimeout, withoutQuorum))
	defer cancel()

	var named quorum.Tally[uint64] // named holds the first checkpoint that each replica named.
	answers, err := j.prepareAll(ctx)
	if err != nil {
		return at, err
	}

	checked := time.Now()
	hadQuorum := time.Now()
	for {
		for i, a := range answers {
			if a.Err == nil && !named.Heard().Has(i) {
				named.Add(i, a.Value.GetN())
			}
		}
		n := j.covering(&named) // n is 0 until a quorum has answered.
		at.replicas = j.stableAt(answers, n)
		if n > 0 && len(at.replicas) >= j.Voters().WeakQuorum() {
			return at, nil
		}

		if !wait.Sleep(ctx, checkpointPause) {
			return at, context.Cause(ctx)
		}
		if time.Since(checked) < quorumPause {
			answers = askAnswering(ctx, j.View, answers, prepare(n))
			continue
		}

		// Go back to asking all replicas if the silent ones are needed, either for a quorum or to outvote a replica that
		// named too high a checkpoint.
		answering := j.Voters().Where(func(i int) bool { return answers[i].Err == nil })
		if !j.Voters().Decide(answering) || !j.othersReach(answers, n) {
			answers = clusterview.AskAll(ctx, j.View, prepare(n))
		}

		switch err := j.checkQuorum(ctx, answers); {
		case err == nil:
			hadQuorum = time.Now()
		case ctx.Err() == nil && time.Since(hadQuorum) > quorumGrace:
			return at, err
		}
		checked = time.Now()
	}
}

// othersReach reports whether f+1 voters are on their way to the checkpoint at n.
func (j *job) othersReach(answers []prepared, n uint64) bool {
	reached, _ := j.Voters().Reached(func(i int) (uint64, bool) { return answers[i].Value.GetN(), answers[i].Err == nil })
	return reached >= n
}

// covering returns a checkpoint that includes every answered request, or 0 if fewer than a quorum of the voters have
// named a checkpoint. It takes the highest one named within a quorum, because a quorum may contain only one replica
// that is both correct and up to date.
func (j *job) covering(named *quorum.Tally[uint64]) uint64 {
	n, _ := j.Voters().Covering(named.Of)
	return n
}

// stableAt returns the voters that have a stable checkpoint at n or above, with the primary last.
func (j *job) stableAt(answers []prepared, n uint64) []source {
	var backups, primaries []source
	for _, i := range j.Known.Anchor().Voters {
		switch a := answers[i]; {
		case a.Err != nil || a.Value.GetStable() < n:
		case a.Value.GetPrimary():
			primaries = append(primaries, source{index: i, n: n})
		default:
			backups = append(backups, source{index: i, n: n})
		}
	}
	return append(backups, primaries...)
}

// checkQuorum returns an error unless a quorum of the voters answer and are able to vote for a checkpoint.
func (j *job) checkQuorum(ctx context.Context, answers []prepared) error {
	voters := j.Known.Anchor().Voters
	statuses := askAnswering(ctx, j.View, answers, clusterview.GetStatus)

	var reasons quorum.Reasons
	up := 0
	verb := "answer"
	for _, i := range voters {
		err := answers[i].Err
		if err == nil {
			err = whyIdle(statuses[i].Value)
			if err != nil {
				verb = "take part"
			}
		}
		if err != nil {
			reasons.AddError(i, j.Addrs[i], err)
		} else {
			up++
		}
	}

	needed := j.Voters().Quorum()
	if up >= needed {
		return nil
	}
	return errors.Join(reasons.Err(),
		fmt.Errorf("%d of %d voters %s, and a backup needs %d. %s", up, len(voters), verb, needed, withoutQuorum))
}

// whyIdle returns why a replica with this status cannot vote for a checkpoint, or nil if nothing prevents it.
func whyIdle(s *pbftv1.GetStatusResponse) error {
	switch s.GetStatus() {
	case pbftv1.ReplicaStatus_REPLICA_STATUS_LEARNER:
		return errors.New("it is a learner, and has no vote until a quorum lets it rejoin")
	case pbftv1.ReplicaStatus_REPLICA_STATUS_HALTED:
		return errors.New("it has halted")
	}
	return nil
}

// A refusal is the replicas' reason for refusing the client's key. It matches pbftclient.ErrRefused.
type refusal string

func (r refusal) Error() string { return string(r) }

func (refusal) Is(target error) bool { return target == pbftclient.ErrRefused }
