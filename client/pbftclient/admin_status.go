package pbftclient

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/health"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A Status describes a cluster at one moment. It separates proven or agreed facts from the claims of individual
// replicas.
type Status struct {
	// Epoch and Voters are the latest epoch that the client could verify, and the replicas that vote in it.
	Epoch  uint64
	Voters []int

	MaxFaulty int // MaxFaulty is f, the number of faulty voters that the epoch tolerates.
	Quorum    int // Quorum is the number of voters that must take part for requests to be ordered.

	// Unconfirmed is nil if a quorum has confirmed that Epoch and Voters are current. Otherwise it says why not.
	Unconfirmed error

	// Agreed holds what at least f+1 voters report. It is nil if fewer have answered.
	Agreed *AgreedStatus

	// Replicas holds each member's own claim, in the order of their indexes. Removed replicas are left out.
	Replicas []ReplicaStatus

	// Problems lists everything that is wrong, beginning with what affects the whole cluster. It includes warnings.
	Problems []Problem
}

// Healthy reports whether there are no problems other than warnings. This means that every member answers, votes, is
// ready for requests, is connected to the others, has caught up with them and reports the same state. Note that a
// faulty replica can falsely claim to be healthy.
func (s *Status) Healthy() bool {
	return !slices.ContainsFunc(s.Problems, func(p Problem) bool { return !p.Warning })
}

// An AgreedStatus holds values that at least f+1 voters report, so that at least one correct replica vouches for each.
type AgreedStatus struct {
	// View and Primary are the current view and the index of its primary. If no f+1 voters report the same view, as
	// may happen during a view change, Primary is -1 and View is the highest view that f+1 of them have reached.
	View    uint64
	Primary int

	Executed   uint64 // Executed is the last batch that f+1 voters have executed.
	Checkpoint uint64 // Checkpoint is the last stable checkpoint that f+1 voters have reached.

	// RulesVersion is the version of the service's rules that is in force, and AppVersion is the application's version.
	RulesVersion, AppVersion uint64

	// StateMachine is the name of the application, or empty if the voters disagree about it.
	StateMachine string

	// Program is the SHA-256 of the active program in hexadecimal, or empty if there is none or the voters disagree.
	Program string
}

// A ReplicaStatus describes one member of a cluster.
type ReplicaStatus struct {
	Index int
	Addr  string // Addr is the address at which this client reaches the replica.
	Key   string // Key is the replica's public key, or empty if the replicas have no keys.
	Votes bool   // Votes is false for a member that has been added and does not vote yet.

	Organisation string // Organisation is the confirmed name of the replica's organisation, or empty.

	// State describes the replica in one word. If the replica has answered, State is its own claim: "starting", "normal",
	// "changing", "learner" or "halted". Otherwise State is "unreachable", or "refuses" if the replica does not accept
	// this client's key.
	State string

	// Claim is the replica's unverified answer. It is nil if Err is not nil.
	Claim *pbftv1.GetStatusResponse
	Err   error

	// Lag is the number of batches by which the claim trails [AgreedStatus.Executed]. The replicas do not answer at
	// the same instant, so a small lag is normal under load.
	Lag uint64
}

// catchUpPause is how long a replica that trails the others gets to catch up before that counts as a problem.
const catchUpPause = 100 * time.Millisecond

func (adm *admin) status(ctx context.Context) (*Status, error) {
	return withView(ctx, adm.cluster, askStatus)
}

func askStatus(ctx context.Context, view *clusterview.View) (*Status, error) {
	resolving := ctx
	if deadline, ok := ctx.Deadline(); ok { // Silent replicas must not use up the time for asking the others.
		var cancel context.CancelFunc
		resolving, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	if err := view.Resolve(resolving, clusterview.AskTimeout); err != nil && !errors.Is(err, ErrOutdatedConfig) {
		return nil, err
	}

	replicas := slices.DeleteFunc(askReplicas(ctx, view), func(r ReplicaStatus) bool {
		return errors.Is(r.Err, clusterview.ErrRemoved)
	})
	cluster := examine(view, replicas, 0)
	s := &Status{
		Epoch:       view.Known.Epoch(),
		Voters:      slices.Collect(cluster.Voters.All()),
		MaxFaulty:   view.Known.F(),
		Quorum:      cluster.Voters.Quorum(),
		Unconfirmed: view.Unconfirmed,
		Agreed:      agreedStatus(cluster),
		Replicas:    replicas,
	}
	for i, r := range replicas {
		if r.Err == nil {
			replicas[i].Lag = health.Progress{Own: r.Claim.GetLastExecuted(), Agreed: cluster.Executed()}.Lag()
		}
	}

	adrift := stillAdrift(ctx, *view, cluster)
	s.Problems = findProblems(view, s, adrift)

	// After a deadline, the status still shows who did not answer in time. After a cancellation, it means nothing.
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, context.Cause(ctx)
	}
	return s, nil
}

// askReplicas returns the status of each replica by index, including those that were removed.
func askReplicas(ctx context.Context, v *clusterview.View) []ReplicaStatus {
	answers := clusterview.AskAll(ctx, v, clusterview.GetStatus)
	all := make([]ReplicaStatus, len(answers))
	owners := v.Found.Owners()
	for i, a := range answers {
		all[i] = ReplicaStatus{
			Index: i, Addr: v.Addrs[i], Key: v.Known.Endpoint(i).Key, Votes: v.Voters().Has(i),
			State: (&health.Replica{Claim: a.Value, Err: a.Err}).State(), Claim: a.Value, Err: a.Err,
			Organisation: owners[strconv.Itoa(i)],
		}
	}
	return all
}

// takesPart reports whether the replica is a voter and claims to be taking part in the protocol.
func (r *ReplicaStatus) takesPart() bool {
	return r.Votes && (r.State == health.Normal || r.State == health.Changing)
}

// agreedStatus returns what f+1 voters report, or nil if fewer have answered.
func agreedStatus(c *health.Cluster) *AgreedStatus {
	view, ok := c.Reached((*health.Claim).GetView)
	if !ok {
		return nil
	}

	a := &AgreedStatus{View: view, Primary: -1, Executed: c.Executed()}
	if at := c.Position; at != nil {
		a.View = at.View
		a.Primary = at.Primary
	}
	a.Checkpoint, _ = c.Reached((*health.Claim).GetLowWatermark)
	a.RulesVersion, _ = c.Reached((*health.Claim).GetRulesVersion)
	a.AppVersion, _ = c.Reached((*health.Claim).GetAppVersion)
	a.StateMachine, _ = health.Agreed(c, (*health.Claim).GetStateMachine)
	a.Program, _ = c.Program()
	return a
}

// stillAdrift returns the replicas that are out of step in the first answers, and still are after a pause.
func stillAdrift(ctx context.Context, v clusterview.View, first *health.Cluster) (adrift quorum.Set) {
	for i := range first.InState(health.Normal).All() {
		if health.Adrift(first.Progress(i), first.Progress(i)) {
			adrift = adrift.With(i)
		}
	}
	if adrift == 0 || sleep(ctx, catchUpPause) != nil {
		return adrift
	}

	// Waiting once for the unreachable replicas is enough. The slice is cloned because the caller's view shares it.
	v.Conns = slices.Clone(v.Conns)
	for i := range first.InState(health.Unreachable).All() {
		v.Conns[i] = nil
	}

	second := examine(&v, askReplicas(ctx, &v), 0)
	for i := range adrift.All() {
		if !health.Adrift(first.Progress(i), second.Progress(i)) {
			adrift = adrift.Without(i)
		}
	}
	return adrift
}

// healthPause is the interval at which WaitHealthy asks for the status.
const healthPause = 250 * time.Millisecond

// ErrUnhealthy means that [Client.WaitHealthy] gave up while the cluster still had problems.
var ErrUnhealthy = errors.New("the cluster is not healthy")

func (adm *admin) waitHealthy(ctx context.Context) (*Status, error) {
	deadline, limited := ctx.Deadline()
	var last *Status
	for {
		s, err := adm.status(ctx)
		if err != nil || s.Healthy() {
			return s, err
		}

		// Waiting cures neither an outdated configuration nor a missing right.
		if errors.Is(s.Unconfirmed, ErrOutdatedConfig) {
			return s, markedError{error: s.Unconfirmed, mark: ErrUnhealthy}
		}
		if s.refused() {
			errs := map[int]error{}
			for _, r := range s.Replicas {
				errs[r.Index] = r.Err
			}
			err := errors.New("the cluster refuses this key: the status of all replicas needs the metrics or the read right" +
				clusterview.Remedy(quorum.NewVoters(s.Voters...), errs))
			return s, markedError{error: err, mark: ErrRefused}
		}

		// A round that the deadline has cut short may blame replicas that merely had no time to answer.
		if last == nil || !limited || time.Now().Before(deadline) {
			last = s
		}

		err = sleep(ctx, healthPause)
		if errors.Is(ctx.Err(), context.Canceled) {
			return last, err
		}
		if err != nil {
			errs := []error{ErrUnhealthy}
			for _, p := range last.Problems {
				if !p.Warning {
					errs = append(errs, errors.New(p.Text))
				}
			}
			return last, errors.Join(errs...)
		}
	}
}

// refused reports whether a quorum of the voters has refused the client's key.
func (s *Status) refused() bool {
	var refusing quorum.Set
	for _, r := range s.Replicas {
		if r.State == health.Refuses {
			refusing = refusing.With(r.Index)
		}
	}
	return quorum.NewVoters(s.Voters...).Decide(refusing)
}

// sleep waits for d, and fails if ctx ends first.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
