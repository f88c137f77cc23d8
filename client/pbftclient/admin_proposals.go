package pbftclient

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A ProposalID identifies a proposal by a digest of its content. Its String method returns 64
// hexadecimal digits.
type ProposalID = request.ProposalID

// ParseProposalID parses a proposal id in the form that its String method and "pbft proposals" print.
func ParseProposalID(text string) (ProposalID, error) { return request.ParseProposalID(text) }

// A ProposalState says what has become of a proposal. Its String method returns one word.
type ProposalState = request.ProposalState

// The states of a proposal. All but ProposalOpen are final.
const (
	ProposalOpen      ProposalState = request.ProposalOpen      // It is waiting for approvals.
	ProposalEnacted   ProposalState = request.ProposalEnacted   // It has taken effect.
	ProposalWithdrawn ProposalState = request.ProposalWithdrawn // Its author has withdrawn it.
	ProposalExpired   ProposalState = request.ProposalExpired   // It did not get enough approvals in time.
	ProposalVoid      ProposalState = request.ProposalVoid      // Something that it depended on has changed.
	ProposalRejected  ProposalState = request.ProposalRejected  // Too few administrators are left to approve it.
)

// A Proposal is a grant, a revocation, a change or a program that an administrator has asked for. It takes effect
// once admin_quorum administrators have approved it.
type Proposal struct {
	ID     ProposalID
	Grant  *Grant  // Grant is nil unless the proposal is a grant or a revocation.
	Change *Change // Change is nil unless the proposal changes the members or settings.
	Space  *Space  // Space is nil unless the proposal sets or removes a space.

	Program *Deployment // Program is nil unless the proposal deploys a program.

	State ProposalState

	Author    string   // Author is the public key of the proposing administrator, as written in the configuration.
	Approvals []string // Approvals holds the keys that have approved the proposal, beginning with Author.

	Rejections []string // Rejections holds the keys that have rejected the proposal.
	Rationale  string   // Rationale is the reason that the author gave. It is neither checked nor escaped.

	// Organisation is the owner of the name that Grant concerns, or the organisation whose clients Change revokes.
	Organisation string

	Created, Expires time.Time
	Enacted          time.Time // Enacted is zero unless the proposal has taken effect.
}

// Waiting describes a proposal that needs more approvals. Approvals is the number that it has so far, and Needed is the
// number at which it takes effect.
type Waiting struct {
	ID                ProposalID
	Approvals, Needed int
}

// Waiting reports whether a result of [Client.Grant], [Client.Reconfigure] or [Client.Approve] says that the
// proposal is waiting for more approvals. If so, it also returns the details.
func (r Result) Waiting() (w Waiting, ok bool) {
	id, approvals, needed, ok := rules.WaitingFor(string(r.Value))
	parsed, err := request.ParseProposalID(id)
	if !ok || err != nil {
		return Waiting{}, false
	}
	return Waiting{ID: parsed, Approvals: approvals, Needed: needed}, true
}

const (
	// maxListing is the size limit for a replica's list of proposals, in bytes. It is enough for 64 administrators
	// who all use up their quotas.
	maxListing = 16 << 20

	// listingRounds is the maximum number of times that the replicas are asked while they disagree about a proposal.
	listingRounds = 4
)

func (adm *admin) proposals(ctx context.Context, enacted bool) ([]Proposal, error) {
	if err := adm.cluster.awaitLimits(ctx); err != nil {
		return nil, err
	}

	for round := 1; ; round++ {
		view, err := adm.cluster.confirmedView(ctx)
		if err != nil {
			return nil, err
		}
		listed, err := adm.askProposals(ctx, view, enacted)
		if err != nil {
			return nil, err
		}

		// A proposal that keeps changing may never be confirmed. In the last round it is left out, provided that a
		// quorum has answered, so that it cannot block the listing of the others.
		confirmed, complete := listed.confirmed(view.Voters())
		switch {
		case complete, round == listingRounds && view.Voters().Decide(listed.heard):
			return decodeProposals(confirmed)
		case round == listingRounds:
			disagreement := &quorum.Disagreement{Needed: view.Voters().WeakQuorum(), Failures: listed.failures}
			return nil, fmt.Errorf("pbftclient: %w", disagreement)
		}

		if err := adm.cluster.pause(ctx, redialFirst<<round); err != nil {
			return nil, err
		}
	}
}

// askProposals asks all voters once. It returns as soon as a quorum has given identical answers. If a quorum
// has answered but disagrees, it waits up to Options.Retry for the remaining voters.
func (adm *admin) askProposals(ctx context.Context, view *clusterview.View, enacted bool) (*listing, error) {
	ask := func(ctx context.Context, conn grpc.ClientConnInterface) (*pbftv1.ListProposalsResponse, error) {
		in := &pbftv1.ListProposalsRequest{Enacted: enacted, Spaces: true, Programs: true}
		return pbftv1.NewProposalServiceClient(conn).ListProposals(ctx, in, grpc.MaxCallRecvMsgSize(maxListing))
	}

	polling, cancel := context.WithCancel(ctx)
	defer cancel()
	listed := newListing()
	var grace *time.Timer
	for a := range clusterview.Poll(polling, view, ask) {
		if a.Err != nil {
			if err := listed.fail(view.Voters(), a.Replica, a.Err); err != nil {
				return nil, err
			}
			continue
		}

		listed.add(a.Replica, a.Value.GetProposals())
		if !view.Voters().Decide(listed.heard) {
			continue
		}
		if listed.unanimous() {
			break
		}
		if grace == nil {
			grace = time.AfterFunc(adm.o.Retry, cancel)
		}
	}

	if grace != nil {
		grace.Stop()
	}
	return listed, ctx.Err()
}

// A listing holds what the replicas say about each proposal.
type listing struct {
	heard    quorum.Set
	failures []quorum.Failure
	denials  quorum.Tally[string]  // denials holds the reasons of the replicas that refuse the key.
	named    map[uint64]quorum.Set // named holds, by serial, the replicas that list a proposal in any form.
	versions map[string]*version   // versions is indexed by the encoded proposal.
}

// A version is one form of a proposal, with the replicas that report it.
type version struct {
	proposal *pbftv1.AdminProposal
	from     quorum.Set
}

func newListing() *listing {
	return &listing{named: make(map[uint64]quorum.Set), versions: make(map[string]*version)}
}

// fail records a replica's error. It returns a *RefusedError once a quorum has refused the client's key. Fewer refusals
// prove nothing, because a replica may not have executed the key's grant yet.
func (l *listing) fail(voters quorum.Voters, replica int, err error) error {
	l.failures = append(l.failures, quorum.Failure{Replica: replica, Err: err})
	if clusterview.Denied(err) {
		l.denials.Add(replica, err.Error())
	}
	if voters.Decide(l.denials.Heard()) {
		return &RefusedError{Reason: "UNAUTHENTICATED", Message: quorum.Explain(&l.denials, voters)}
	}
	return nil
}

func (l *listing) add(replica int, all []*pbftv1.AdminProposal) {
	l.heard = l.heard.With(replica)
	for _, x := range all {
		b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(x) // cannot fail: x was just unmarshalled
		v := l.versions[string(b)]
		if v == nil {
			v = &version{proposal: x}
			l.versions[string(b)] = v
		}
		v.from = v.from.With(replica)
		l.named[x.GetSerial()] = l.named[x.GetSerial()].With(replica)
	}
}

func (l *listing) unanimous() bool {
	for _, v := range l.versions {
		if v.from != l.heard {
			return false
		}
	}
	return true
}

// confirmed returns the proposals on which f+1 voters agree. complete reports whether every other proposal is
// absent from the lists of f+1 voters. A single replica can therefore neither invent a proposal nor hide one.
func (l *listing) confirmed(voters quorum.Voters) (all []*pbftv1.AdminProposal, complete bool) {
	// Correct replicas that have executed different batches can confirm two versions of one proposal.
	bySerial := make(map[uint64]*pbftv1.AdminProposal)
	for _, v := range l.versions {
		x := v.proposal
		if other := bySerial[x.GetSerial()]; voters.Vouch(v.from) && (other == nil || isLater(x, other)) {
			bySerial[x.GetSerial()] = x
		}
	}

	complete = voters.Vouch(l.heard)
	for serial, from := range l.named {
		complete = complete && (bySerial[serial] != nil || voters.Vouch(l.heard&^from))
	}

	for _, serial := range slices.Sorted(maps.Keys(bySerial)) {
		all = append(all, bySerial[serial])
	}
	return all, complete
}

// isLater reports whether a is a later version of a proposal than b. Both versions must have been confirmed.
func isLater(a, b *pbftv1.AdminProposal) bool {
	return cmp.Or(
		cmp.Compare(a.GetState(), b.GetState()),
		cmp.Compare(len(a.GetApprovals()), len(b.GetApprovals())),
		cmp.Compare(len(a.GetRejections()), len(b.GetRejections())),
	) > 0
}

func decodeProposals(confirmed []*pbftv1.AdminProposal) ([]Proposal, error) {
	all := make([]Proposal, len(confirmed))
	for i, x := range confirmed {
		var err error
		all[i], err = decodeProposal(x)
		if err != nil {
			return nil, fmt.Errorf("pbftclient: this client does not understand proposal %q, and may need an upgrade: %w",
				x.GetId(), err)
		}
	}
	return all, nil
}

// decodeProposal converts a proposal to the exported type. It computes the id from the content instead of
// trusting the replicas' id, so that approving the id approves exactly what the caller sees.
func decodeProposal(x *pbftv1.AdminProposal) (Proposal, error) {
	author, err := crypto.ParsePublicKey(x.GetAuthor())
	if err != nil {
		return Proposal{}, fmt.Errorf("its author is %w", err)
	}
	op, err := request.ParseConfigOp(x.GetOperation())
	if err != nil {
		return Proposal{}, err
	}

	content := request.Proposal{Serial: x.GetSerial(), Author: request.Key(author), Op: x.GetOperation()}
	proposal := Proposal{
		ID: content.ID(), Change: op.Change, State: ProposalState(x.GetState()),
		Author: x.GetAuthor(), Approvals: x.GetApprovals(), Created: time.UnixMicro(x.GetCreatedUs()),
		Rejections: x.GetRejections(), Rationale: op.Reason, Organisation: op.Organisation,
	}
	proposal.Expires = proposal.Created.Add(rules.ProposalLifetime)
	proposal.Space = (*Space)(op.Space)
	proposal.Program = deploymentOf(op.Program)
	if op.Change == nil && op.Space == nil && op.Program == nil {
		proposal.Grant = &op.Grant
	}
	if proposal.State == ProposalEnacted {
		proposal.Enacted = time.UnixMicro(x.GetEnactedUs())
	}
	return proposal, nil
}
