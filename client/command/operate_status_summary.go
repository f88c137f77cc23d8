package command

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/client/internal/health"
	"github.com/pbft-go/pbft/client/pbftclient"
)

// Everything has one place in the output of status. The table has each replica's own words or the error of its
// connection. Standard error has the diagnosis, and ends with the verdict, so that scripts find only rows in the table.

// diagnose returns the diagnosis behind a status, which says more than the exported fields do.
func (c *cluster) diagnose(s *pbftclient.Status) *health.Cluster {
	replicas := make([]health.Replica, len(s.Replicas))
	for i, r := range s.Replicas {
		adrift := slices.ContainsFunc(s.Problems, func(p pbftclient.Problem) bool {
			return p.Replica == r.Index && (p.Kind == "behind" || p.Kind == "ahead")
		})
		replicas[i] = health.Replica{Index: r.Index, Addr: r.Addr, Claim: r.Claim, Err: r.Err, Adrift: adrift}
	}
	return health.Examine(&c.View, replicas)
}

// problemText describes a problem, and leaves out its quotation if the table has that already.
func problemText(p health.Problem) string {
	if p.Replica < 0 || p.Warning {
		return p.String()
	}
	return p.Text
}

// summarise returns the lines that follow the table: the active program if any, each problem, and then the verdict.
func (c *cluster) summarise(s *pbftclient.Status) (lines []string) {
	diagnosis := c.diagnose(s)
	tooFew := c.checkVoters(s)
	refused := diagnosis.Voters.Vouch(diagnosis.InState(health.Refuses))
	nobody := diagnosis.InState(health.Refuses, health.Unreachable).Len() == len(s.Replicas)

	_, verdict := diagnosis.Verdict()
	verdict = strings.ToLower(verdict[:1]) + strings.TrimSuffix(verdict[1:], ".")
	verdict = strings.Replace(verdict, "the cluster is", "it is", 1)
	if tooFew != nil {
		verdict = tooFew.Error()
	}

	if name, ok := diagnosis.Program(); name != "" {
		lines = append(lines, "the active program is "+name)
	} else if ok {
		lines = append(lines, noProgramYet)
	}

	for _, problem := range diagnosis.Distinct() {
		switch {
		case problem.Warning:
			lines = append(lines, "warning: "+problemText(problem))
		case problem.Kind == "no_quorum": // This is the verdict, unless the number of answers says it all.
			if tooFew == nil || diagnosis.InState(health.Learner) != 0 {
				verdict = problem.Text
			}
		case !nobody:
			lines = append(lines, "problem: "+problemText(problem))
		}
	}

	lines = append(lines, c.addressNotes(diagnosis)...)

	switch {
	case refused:
		return append(lines, "the cluster's health is unknown: "+verdict)
	case s.Healthy() && tooFew == nil:
		return append(lines, "the cluster is healthy: "+verdict)
	}
	return append(lines, "the cluster is not healthy: "+verdict)
}

// conclude prints the summary. It fails unless a quorum has answered, in which case the summary is the error.
func (p *program) conclude(c *cluster, s *pbftclient.Status) error {
	lines := c.summarise(s)
	if c.checkVoters(s) != nil {
		return errors.New(strings.Join(lines, "\n"))
	}

	p.noteAll(lines)
	return nil
}

func (p *program) noteAll(lines []string) {
	for _, line := range lines {
		p.names.Notef(p.stderr, "%s", line)
	}
}

// stillUnhealthy returns the error for a wait that has run out of time.
func (c *cluster) stillUnhealthy(s *pbftclient.Status, o *statusOptions) error {
	errs := []error{fmt.Errorf("after %v, %w", o.timeout, pbftclient.ErrUnhealthy)}
	for _, problem := range c.diagnose(s).Distinct() {
		if !problem.Warning {
			errs = append(errs, errors.New(problemText(problem)))
		} else if !o.json {
			errs = append(errs, errors.New("warning: "+problemText(problem)))
		}
	}
	return errors.Join(errs...)
}
