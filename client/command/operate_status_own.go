package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/client/internal/health"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

// ownReplica returns the index of the replica whose key this client uses, or -1. An operator may use
// that key to read the status and the metrics of that replica.
func (c *cluster) ownReplica() int {
	if c.key == nil {
		return -1
	}
	line := c.publicKey()
	if slices.Contains(c.cfg.Admins, line) {
		return -1
	}
	return slices.IndexFunc(c.cfg.Nodes, func(n config.Node) bool { return n.Key == line })
}

// restrictToOwn removes all but the operator's own replica from s, and reports whether it has done so. It does this if
// the client uses a replica's key, and the other replicas do not show their status to that key.
func (c *cluster) restrictToOwn(s *pbftclient.Status) bool {
	own := c.ownReplica()
	at := slices.IndexFunc(s.Replicas, func(r pbftclient.ReplicaStatus) bool { return r.Index == own })
	others := c.voters().Where(func(i int) bool { return i != own && claimOf(s, i) != nil })
	if at < 0 || (s.Unconfirmed == nil && c.voters().Vouch(others)) {
		return false
	}
	s.Replicas = s.Replicas[at : at+1]
	return true
}

// checkOwn fails unless the operator's own replica has answered.
func checkOwn(r *pbftclient.ReplicaStatus) error {
	if r.Err != nil {
		return fmt.Errorf("this is the key of replica %d, which did not report its status", r.Index)
	}
	return nil
}

// noteOwnProblems describes the problems of the only replica that restrictToOwn has left in s.
func (p *program) noteOwnProblems(s *pbftclient.Status) {
	for _, problem := range s.Problems {
		if problem.Replica == s.Replicas[0].Index {
			p.names.Notef(p.stderr, "problem: %s", problem.Text)
		}
	}
}

// noteOwnAddresses tells an operator if the host's file and the cluster have different addresses.
func (p *program) noteOwnAddresses(c *cluster, s *pbftclient.Status) {
	diagnosis := c.diagnose(s)
	if stale := diagnosis.StaleAddresses(); stale != 0 {
		p.names.Notef(p.stderr, "warning: %s", health.DescribeStale(stale))
	}
	p.noteAll(c.addressNotes(diagnosis))
}

// ownPause is the interval at which awaitOwn asks for the status.
const ownPause = 250 * time.Millisecond

// errNotOperator means that the client's key has been retired, or has a grant that shows it all replicas.
var errNotOperator = errors.New("this key is not that of an operator")

// awaitOwn waits until the operator's own replica is ready and linked to every other voter, and those could carry on
// without it. If the deadline of ctx comes first, it returns the last status, which is then not healthy.
func (c *cluster) awaitOwn(ctx context.Context, client *pbftclient.Client) (last *pbftclient.Status, err error) {
	// A peer's report may be one interval old, and it may be as far behind as a replica that counts itself as ready.
	pace := health.Pace{Allowance: c.cfg.SyncInterval + c.cfg.ViewChangeTimeout}
	for {
		s, err := client.Status(ctx)
		switch {
		case err != nil:
			return nil, err
		case c.outdated():
			return s, c.Unconfirmed
		case !c.restrictToOwn(s), c.denied() && disowns(&s.Replicas[0]):
			return nil, errNotOperator
		}

		s.Problems = nil
		diagnosis := c.diagnose(s)
		own := &diagnosis.Replicas[0]
		for _, x := range diagnosis.OwnProblems(own, pace.Goal(time.Now(), diagnosis, own)) {
			s.Problems = append(s.Problems, exportProblem(x))
		}
		if s.Healthy() {
			return s, nil
		}

		// A round that the deadline has cut short would blame a replica that merely had no time to answer.
		if deadline, _ := ctx.Deadline(); last == nil || time.Now().Before(deadline) {
			last = s
		}
		if wait.Sleep(ctx, ownPause) {
			continue
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			return nil, context.Cause(ctx)
		}
		return last, nil
	}
}

func exportProblem(p health.Problem) pbftclient.Problem {
	return pbftclient.Problem{Replica: p.Replica, Kind: p.Kind, Text: p.String(), Warning: p.Warning}
}

// disowns reports whether the operator's replica runs, but no longer with the operator's key. That the others refuse
// the key shows nothing, because a replica accepts no other replica's key.
func disowns(r *pbftclient.ReplicaStatus) bool {
	return r.State == health.Refuses || membership.HasOtherKey(errors.Unwrap(r.Err))
}

// concludeOwn prints the status that awaitOwn has returned, and fails unless it is healthy.
func (p *program) concludeOwn(c *cluster, s *pbftclient.Status, o *statusOptions, show statusView) error {
	if err := p.printStatus(s, show); err != nil {
		return err
	}

	var problems, warnings []string
	for _, problem := range s.Problems {
		if problem.Warning {
			warnings = append(warnings, "warning: "+problem.Text)
		} else {
			problems = append(problems, problem.Text)
		}
	}
	if !o.json { // The JSON has the warnings.
		p.noteAll(slices.Concat(warnings, c.addressNotes(c.diagnose(s))))
	}

	if len(problems) > 0 {
		return fmt.Errorf("after %v, a restart is still not safe\n%s", o.timeout, strings.Join(problems, "\n"))
	}
	if !o.json {
		p.names.Notef(p.stderr, "replica %d votes, and is linked to every other voter", s.Replicas[0].Index)
	}
	return nil
}
