package pbftclient

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// An Act is an entry of the audit trail (docs/audit.md). Its names were chosen by other parties, and are not escaped.
type Act struct {
	// Serial is the position in the trail, counting from 1.
	Serial uint64 `json:"serial"`
	// Kind says what happened, for example "grant" or "seal".
	Kind string `json:"kind"`
	// Time is when the act was ordered, if that is known.
	Time time.Time `json:"time,omitzero"`
	// Batch is the batch that carried the act out, or the first one after it.
	Batch uint64 `json:"batch,omitempty"`

	// By is the public key that asked for the act.
	By string `json:"by,omitempty"`
	// Holder is that key's name, if it acted with the admin right.
	Holder string `json:"holder,omitempty"`
	// Approvals holds the approving keys, starting with the author.
	Approvals []string `json:"approvals,omitempty"`
	// Proposal is the id of the proposal, if there was one.
	Proposal string `json:"proposal,omitempty"`

	// Reason is the reason that the author gave.
	Reason string `json:"reason,omitempty"`

	// Organisations maps the keys and replica indexes in the act to the organisations that held them at the time.
	Organisations map[string]string `json:"organisations,omitempty"`

	// Client is the name whose grant the act concerns.
	Client  string      `json:"client,omitempty"`
	Changes []ActChange `json:"changes"`
}

// An ActChange holds a value before and after an act.
type ActChange struct {
	Name   string `json:"name"`
	Before string `json:"before"` // Before is empty if the value was not set, and "(unknown)" if it was never recorded.
	After  string `json:"after"`  // After is written in the same way.
}

// String describes the change in one line. It does not escape the values.
func (c ActChange) String() string { return request.Difference(c).String() }

// These limits on a replica's page of acts are several times what a correct replica sends.
const (
	maxActPageBytes = 1 << 20
	maxActsPerPage  = 1 << 13
)

func (adm *admin) audit(ctx context.Context, after uint64) iter.Seq2[Act, error] {
	return func(yield func(Act, error) bool) {
		trail := &trailReader{after: after, totals: make(map[int]uint64)}
		err := adm.cluster.awaitLimits(ctx)
		for round := 1; err == nil && !trail.done; round++ {
			var page []*pbftv1.Act
			page, err = adm.askActs(ctx, trail, round == listingRounds)
			for _, x := range page {
				if !yield(actOf(x), nil) {
					return
				}
			}

			// Only consecutive rounds without progress count towards the limit, so the trail may have any length.
			if len(page) > 0 {
				round = 0
			} else if err == nil && !trail.done {
				err = adm.cluster.pause(ctx, redialFirst<<round)
			}
		}

		if err != nil {
			yield(Act{}, err)
		}
	}
}

// askActs asks all voters for the next page, and returns the acts that they confirm. If last is set, making no progress
// is an error.
func (adm *admin) askActs(ctx context.Context, trail *trailReader, last bool) ([]*pbftv1.Act, error) {
	view, err := adm.cluster.confirmedView(ctx)
	if err != nil {
		return nil, err
	}

	in := &pbftv1.ListActsRequest{After: trail.after}
	ask := func(ctx context.Context, conn grpc.ClientConnInterface) (*pbftv1.ListActsResponse, error) {
		return pbftv1.NewClusterServiceClient(conn).ListActs(ctx, in, grpc.MaxCallRecvMsgSize(maxActPageBytes))
	}

	replies := newListing()
	page := &actPage{}
	for a := range clusterview.Poll(ctx, view, ask) {
		if a.Err != nil {
			if err := replies.fail(view.Voters(), a.Replica, a.Err); err != nil {
				return nil, err
			}
		} else if trail.add(view.Voters(), page, a.Replica, a.Value) {
			break
		}
	}

	if last && len(page.confirmed) == 0 && !trail.done && ctx.Err() == nil {
		return nil, fmt.Errorf("pbftclient: the audit trail is confirmed only up to act %d: %w",
			trail.after, &quorum.Disagreement{Needed: view.Voters().Quorum(), Failures: replies.failures})
	}
	return page.confirmed, ctx.Err()
}

// A trailReader holds the progress of one call of Audit.
type trailReader struct {
	after uint64 // after is the serial number of the last confirmed act.
	// totals holds the length of the trail that each replica reported first. Later acts need not be listed, so nobody
	// can keep the reader busy by adding more.
	totals map[int]uint64
	done   bool
}

// An actPage collects the answers to one question.
type actPage struct {
	tallies   []quorum.Tally[[sha256.Size]byte] // tallies has an element for each position in the page.
	lengths   quorum.Tally[int]
	confirmed []*pbftv1.Act
}

// add counts a replica's answer, and reports whether there is no need to wait for further answers. Acts are compared
// one by one, because the last page differs between correct replicas while the trail grows.
func (t *trailReader) add(voters quorum.Voters, page *actPage, replica int, answer *pbftv1.ListActsResponse) bool {
	if total, ok := t.totals[replica]; !ok || answer.GetTotal() < total {
		t.totals[replica] = answer.GetTotal()
	}

	acts := answer.GetActs()[:min(len(answer.GetActs()), maxActsPerPage)]
	for i, act := range acts {
		if i == len(page.tallies) {
			page.tallies = append(page.tallies, quorum.Tally[[sha256.Size]byte]{})
		}

		// An act is accepted only directly after the last confirmed one, so the trail has no gaps.
		encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(act) // It was just unmarshalled, so this succeeds.
		same := page.tallies[i].Add(replica, sha256.Sum256(encoded))
		if voters.Vouch(same) && i == len(page.confirmed) {
			page.confirmed = append(page.confirmed, act)
			t.after++
		}
	}
	page.lengths.Add(replica, len(acts))

	// A quorum must confirm the end of the trail, because f+1 voters could be f liars and one that lags. For the end of
	// a page, f+1 are enough, since the next page continues from there.
	t.done = voters.Decide(voters.Where(func(i int) bool {
		total, ok := t.totals[i]
		return ok && total <= t.after
	}))
	return t.done || (len(page.confirmed) > 0 && voters.Vouch(page.lengths.Saying(len(page.confirmed))))
}

func actOf(x *pbftv1.Act) Act {
	act := Act{
		Serial: x.GetSerial(), Kind: x.GetKind(), Batch: x.GetBatch(), By: x.GetBy(), Holder: x.GetHolder(),
		Approvals: x.GetApprovals(), Proposal: x.GetProposal(), Client: x.GetClient(), Changes: []ActChange{},
		Reason: x.GetReason(),
	}

	for _, o := range x.GetOrganisations() {
		if act.Organisations == nil {
			act.Organisations = map[string]string{}
		}
		act.Organisations[o.GetMember()] = o.GetOrganisation()
	}
	if x.GetTimeUs() != 0 {
		act.Time = time.UnixMicro(x.GetTimeUs()).UTC()
	}
	for _, d := range x.GetChanges() {
		act.Changes = append(act.Changes, ActChange{Name: d.GetName(), Before: d.GetBefore(), After: d.GetAfter()})
	}
	return act
}

// describeFromTrail completes the reviews of enacted proposals with what only the audit trail knows: the outcome of a
// deployment, and the previous settings of an old change. If the trail cannot be read, a change keeps its description,
// which lists all the new settings.
func (adm *admin) describeFromTrail(ctx context.Context, a *agenda, all []Review) {
	history := a.history()
	missing := make(map[string]*Review)
	for i := range all {
		r := &all[i]
		if r.State != ProposalEnacted {
			continue
		}
		if r.Program != nil || (r.Change != nil && a.base(r.Change, history) == nil) {
			missing[r.ID.String()] = r
		}
	}
	if len(missing) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	for act, err := range adm.audit(ctx, 0) {
		if r := missing[act.Proposal]; r != nil && r.describeFrom(&act) {
			delete(missing, act.Proposal)
		}
		if err != nil || len(missing) == 0 {
			break
		}
	}

	// Without an outcome, an enacted deployment would look like a success.
	for _, r := range missing { //maporder: each by itself
		if r.Program != nil {
			r.Changes = append(r.Changes, "outcome: the replicas have not confirmed it yet")
		}
	}
}

// describeFrom adds what one of the proposal's acts says about it, and reports whether the review is now complete.
func (r *Review) describeFrom(act *Act) (complete bool) {
	switch {
	case act.Kind == request.ActActivation:
		text, _ := activationOutcome(act)
		r.Changes = append(r.Changes, "outcome: "+text)
	case r.Program != nil: // This is the last approval, and the activation follows it.
		return false
	case act.Batch != 0: // An act without a batch predates the trail.
		r.Changes = founding.Revocation(r.Organisation)
		for _, d := range act.Changes {
			r.Changes = append(r.Changes, "set "+d.String())
		}
	}
	return true
}
