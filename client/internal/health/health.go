// Package health diagnoses a cluster from the statuses that its replicas report. The Go client, "pbft status" and the
// web page all show this diagnosis. The package only judges answers, and leaves it to its callers to ask for them.
//
// Any answer may be a lie. A problem is therefore attributed to a replica only on that replica's own word or
// signature, on the word of f+1 voters, or on what the client has seen itself. A liar can make the cluster unhealthy,
// as it could by stopping, but cannot shift the blame.
//
// To add a condition, write a function in conditions.go and add it to one of the two lists at the top of that file.
package health

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A Claim is what a replica says about itself and its peers.
type Claim = pbftv1.GetStatusResponse

// These are the states of a replica. Those from Normal on are its own claim.
const (
	Connecting  = "connecting"  // The first question to the replica is still under way.
	Unreachable = "unreachable" // The last question failed.
	Refuses     = "refuses"     // The replica does not accept the client's key.
	Stranger    = "stranger"    // The answer names another cluster or another index, and is ignored.
	Normal      = "normal"
	Changing    = "changing"
	Learner     = "learner"
	Starting    = "starting"
	Halted      = "halted"
)

// A Replica is a member of the cluster, with the outcome of the last question about its status.
type Replica struct {
	Index  int
	Addr   string
	Claim  *Claim // Claim is nil if the replica has not answered.
	Err    error  // Err is the error from clusterview.AskOne.
	Adrift bool   // Adrift is the result of comparing two successive answers with the function Adrift.
}

// State describes the answer in one word. It never returns Stranger, which only a Cluster can tell.
func (r *Replica) State() string {
	switch {
	case errors.Is(r.Err, clusterview.ErrDenied):
		return Refuses
	case r.Err != nil:
		return Unreachable
	case r.Claim == nil:
		return Connecting
	}
	return strings.ToLower(strings.TrimPrefix(r.Claim.GetStatus().String(), "REPLICA_STATUS_"))
}

// A Cluster holds the members' answers at one moment. It is never modified.
type Cluster struct {
	Voters   quorum.Voters
	Replicas []Replica
	Position *Position // Position is nil unless f+1 voters report the same one.

	view   *clusterview.View
	shared *config.Config // shared holds the cluster's shared values, or is nil unless they are confirmed.
	claims map[int]*Claim // claims holds the answers that count, which excludes those of strangers.
}

// A Position is a view, together with its epoch and its primary.
type Position struct {
	Epoch   uint64 `json:"epoch"`
	View    uint64 `json:"view"`
	Primary int    `json:"primary"`
}

// PositionOf returns the position that a replica claims.
func PositionOf(x *Claim) Position {
	return Position{
		Epoch:   x.GetEpoch(),
		View:    x.GetView(),
		Primary: int(x.GetPrimary()),
	}
}

// Examine collates the answers of the members of v, which must not change while the result is in use.
func Examine(v *clusterview.View, replicas []Replica) *Cluster {
	c := &Cluster{Voters: v.Voters(), Replicas: replicas, view: v, claims: make(map[int]*Claim)}
	id, named := v.Known.ID()
	for _, r := range replicas {
		if r.Claim != nil && int(r.Claim.GetIndex()) == r.Index && (!named || bytes.Equal(r.Claim.GetClusterId(), id[:])) {
			c.claims[r.Index] = r.Claim
		}
	}
	if at, ok := Agreed(c, PositionOf); ok {
		c.Position = &at
	}

	if v.Found.Cluster != nil && v.Unconfirmed == nil {
		if latest, err := v.Found.Latest(); err == nil {
			c.shared = latest.Config
		}
	}
	return c
}

// Claim returns the answer of replica i, or nil if it has not answered or is a stranger.
func (c *Cluster) Claim(i int) *Claim { return c.claims[i] }

// State describes a member in one word.
func (c *Cluster) State(r *Replica) string {
	if r.Claim != nil && c.claims[r.Index] == nil {
		return Stranger
	}
	return r.State()
}

// InState returns the members that are in one of the given states.
func (c *Cluster) InState(states ...string) (set quorum.Set) {
	for _, r := range c.Replicas {
		if slices.Contains(states, c.State(&r)) {
			set = set.With(r.Index)
		}
	}
	return set
}

// Reached returns the highest value that f+1 voters have reached, or false if fewer have answered.
func (c *Cluster) Reached(value func(*Claim) uint64) (uint64, bool) {
	return c.Voters.Reached(func(i int) (uint64, bool) { return value(c.claims[i]), c.claims[i] != nil })
}

// Executed returns the last batch that f+1 voters have executed, or 0 if fewer have answered.
func (c *Cluster) Executed() uint64 {
	n, _ := c.Reached((*Claim).GetLastExecuted)
	return n
}

// Agreed returns what at least f+1 voters say.
func Agreed[S comparable](c *Cluster, statement func(*Claim) S) (S, bool) {
	var t quorum.Tally[S]
	for i := range c.saying(func(*Claim) bool { return true }).All() {
		t.Add(i, statement(c.claims[i]))
	}
	return t.Agreed(c.Voters)
}

// saying returns the voters whose answers satisfy a condition.
func (c *Cluster) saying(holds func(*Claim) bool) quorum.Set {
	return c.Voters.Where(func(i int) bool { return c.claims[i] != nil && holds(c.claims[i]) })
}

// A Problem is something that is wrong with a cluster or with one of its replicas.
type Problem struct {
	Replica int    // Replica is the index of the replica concerned, or -1 for the whole cluster.
	Kind    string // Kind identifies the condition for programs.
	Warning bool   // Warning is set if the cluster counts as healthy despite the problem.

	// Text is the diagnosis. Quote holds any words that may come from a replica, so that a faulty one cannot pass off its
	// advice as part of the diagnosis. Both are printable lines.
	Text, Quote string

	predicate string // predicate is Text without the name and address of the replica.
	plural    string // plural is the predicate for several replicas, if "each of" would read badly before it.
}

// String returns the text, followed by the quotation if there is one.
func (p Problem) String() string {
	if p.Quote == "" {
		return p.Text
	}
	return p.Text + `: "` + p.Quote + `"`
}

// about completes what a condition has found. subject names the replica, and is empty for the whole cluster.
func (p Problem) about(replica int, subject string) Problem {
	p.Replica = replica
	p.predicate = escape.Printable(p.Text)
	p.Text = escape.Printable(subject + p.Text)
	p.Quote = escape.Printable(fmt.Sprintf("%.500s", p.Quote))
	return p
}

// Problems returns everything that is wrong, beginning with what affects the whole cluster.
func (c *Cluster) Problems() (all []Problem) {
	add := func(p Problem, replica int, subject string) {
		if p.Kind != "" {
			all = append(all, p.about(replica, subject))
		}
	}
	if err := c.view.Unconfirmed; errors.Is(err, membership.ErrOutdated) { // Anything else would blame healthy replicas.
		add(problem("outdated_config", "%v", err), -1, "")
		return all
	}
	for _, find := range clusterConditions {
		add(find(c), -1, "")
	}
	owners := c.view.Found.Owners()
	for _, r := range c.Replicas {
		role := ""
		if c.Position != nil && c.Position.Primary == r.Index {
			role = " (the primary)"
		}
		for _, find := range replicaConditions {
			add(find(c, &r), r.Index, fmt.Sprintf("%s%s at %s ", owners.Replica(r.Index), role, r.Addr))
		}
	}
	return all
}
