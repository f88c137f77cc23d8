package sim

import (
	"math/rand/v2"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// In some plans the authority is a board of four administrators, three of whom must approve each request.
// Three are honest and take turns proposing. The fourth is a rogue, who tries to take over the clients and
// the cluster, and to obstruct the others. One honest administrator even approves the rogue's proposals.

const (
	boardStream = 73 // boardStream is the random stream of the board.
	boardQuorum = 3
	rogue       = "rogue"
)

// boardMembers are the names from which the administrators' keys are derived.
var boardMembers = []string{request.AdminClient, "second", "third", rogue}

// drawBoard gives a board to a quarter of the plans in which clients have keys.
func drawBoard(p *Plan) {
	p.Members.Board = p.Limits.Signed && rand.New(rand.NewPCG(p.Seed, boardStream)).IntN(4) == 0
}

func (p *Plan) hasBoard() bool { return p.Limits.Signed && p.Members.Board }

// rulesVersion returns the version of the rules that a run begins with.
func (p *Plan) rulesVersion() uint64 {
	if p.raisesRules {
		return rules.EarlyCommitSince - 1
	}
	if p.latestRules || p.Seed%5 >= 3 {
		return rules.Latest
	}
	if p.hasTimers() {
		return 2
	}
	if p.hasBoard() {
		return 1
	}
	return p.Seed % 2
}

func (p *Plan) allowsEarlyCommit() bool { return p.rulesVersion() >= rules.EarlyCommitSince }

// isClassic reports whether a replica has early_commit turned off. In one run out of seven, every other replica does.
func (p *Plan) isClassic(replica int) bool {
	return p.classic>>replica&1 == 1 || (p.Seed%7 == 6 && replica%2 == 1)
}

// admins returns the administrators' keys, and how many of them must approve a request.
func (w *world) admins() (keys []request.Key, quorum int) {
	if !w.plan.hasBoard() {
		return []request.Key{w.keys.public(request.AdminClient)}, 1
	}
	for _, name := range boardMembers {
		keys = append(keys, w.keys.public(name))
	}
	return keys, boardQuorum
}

// A board carries out the authority's requests, one at a time.
type board struct {
	w       *world
	rnd     *rand.Rand
	numbers map[string]uint64 // numbers holds the last request number of each client id.
	turn    int               // turn is the number of finished requests.

	proposal  *adminCall   // proposal is the current request, or nil.
	approvals []*adminCall // approvals is nil until the proposal's id is known.

	mischief *adminCall // mischief is the rogue's last request, or an approval of it.
}

// An adminCall is one signed request of an administrator.
type adminCall struct {
	key   requestKey
	group request.GroupView
}

func newBoard(w *world) *board {
	return &board{w: w, rnd: rand.New(rand.NewPCG(w.plan.Seed, boardStream+1)), numbers: make(map[string]uint64)}
}

func (b *board) idOf(admin string) string { return request.AdminID(b.w.keys.public(admin)) }

// call signs a request under a client id. The request is recorded as issued, unless the id belongs to another
// administrator.
func (b *board) call(admin, client string, op []byte) *adminCall {
	c := &adminCall{key: requestKey{client: client, number: b.numbers[client] + 1}}
	if client == b.idOf(admin) || client == request.AdminClient {
		b.numbers[client]++
		b.w.check.history.issued[c.key] = issuedRequest{op: string(op), session: 1}
	}
	c.group = b.w.keys.signGroupAs(&request.Group{Client: client, Session: 1, Requests: []request.Request{
		{Number: c.key.number, Kind: request.KindConfig, Op: op, ClientTime: request.NoClientTime},
	}}, admin)
	return c
}

func (b *board) vote(admin string, v request.Vote) *adminCall {
	return b.call(admin, b.idOf(admin), v.AppendOp(nil))
}

// answered reports whether a call has been executed.
func (b *board) answered(c *adminCall) bool { return b.w.check.history.answers[c.key] != nil }

// waitingFor returns the proposal that a call made or approved, if the proposal needed more approvals at that
// point.
func (b *board) waitingFor(c *adminCall) (id request.ProposalID, ok bool) {
	if c == nil || !b.answered(c) {
		return id, false
	}
	return waitingFor(b.w.check.history.answers[c.key].value)
}

func waitingFor(result []byte) (request.ProposalID, bool) {
	text, _, _, ok := rules.WaitingFor(string(result))
	id, err := request.ParseProposalID(text)
	return id, ok && err == nil
}

// send sends a call to every replica, unless it has been executed.
func (b *board) send(c *adminCall) {
	for _, h := range b.w.hosts {
		if !b.answered(c) {
			b.w.net.transmit(len(b.w.hosts), h.id, func() { h.submit(c.group, consensus.Source{Retry: true}) })
		}
	}
}

// finished reports whether the current request has taken effect or been refused. If so, it moves on to the
// next turn.
func (b *board) finished() bool {
	if b.proposal == nil || !b.answered(b.proposal) {
		return false
	}
	if _, waiting := b.waitingFor(b.proposal); waiting {
		if b.approvals == nil || !b.answered(b.approvals[0]) || !b.answered(b.approvals[1]) {
			return false
		}
	}
	b.proposal = nil
	b.approvals = nil
	b.turn++
	return true
}

// pursue takes the next step towards carrying out op. The caller must pass the same op until finished returns true.
func (b *board) pursue(op []byte) {
	honest := func(i int) string { return boardMembers[(b.turn+i)%boardQuorum] }
	if b.proposal == nil {
		b.proposal = b.call(honest(0), b.idOf(honest(0)), op)
	}
	if id, waiting := b.waitingFor(b.proposal); waiting && b.approvals == nil {
		b.approvals = []*adminCall{
			b.vote(honest(1), request.Vote{Proposal: id}),
			b.vote(honest(2), request.Vote{Proposal: id}),
		}
	}
	b.send(b.proposal)
	for _, c := range b.approvals {
		b.send(c)
	}
}

// misbehave sends the rogue's next request. change must return a change to the current settings, or nil.
func (b *board) misbehave(change func() *request.Change) {
	w := b.w
	own, hasOwn := b.waitingFor(b.mischief)
	others, hasOthers := b.waitingFor(b.proposal)
	takeover := request.Grant{
		Name: request.NameOf(w.clients[b.rnd.IntN(len(w.clients))].name),
		Key:  w.keys.public(rogue), Rights: request.RightSubmit, IDs: 1,
	}
	switch choice := b.rnd.IntN(6); {
	case hasOwn && choice < 2:
		b.mischief = b.vote(rogue, request.Vote{Proposal: own})
	case hasOwn && choice < 4:
		b.mischief = b.vote(boardMembers[0], request.Vote{Proposal: own})
	case hasOthers && choice == 0:
		b.mischief = b.vote(rogue, request.Vote{Proposal: others, Withdraw: true})
	case choice == 1:
		b.send(b.call(rogue, b.idOf(boardMembers[1]), takeover.AppendOp(nil)))
		return
	case choice == 2:
		b.mischief = b.call(rogue, request.AdminClient, takeover.AppendOp(nil))
	case choice == 3 && change() != nil:
		b.mischief = b.call(rogue, b.idOf(rogue), change().AppendOp(nil))
	default:
		b.mischief = b.call(rogue, b.idOf(rogue), takeover.AppendOp(nil))
	}
	b.send(b.mischief)
}
