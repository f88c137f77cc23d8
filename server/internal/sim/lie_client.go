package sim

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// badClient acts as a client that breaks the rules, and sends its requests to the replicas' public ports. (B39)
type badClient struct{ Honest }

// clientLies lists what a bad client can do, each with the name under which the coverage counts it.
var clientLies = []struct {
	what string
	do   func(l *Liar)
}{
	{"B39 request for some replicas only", sendToSome},
	{"B39 different content for each replica", sendConflict},
	{"B39 skipped numbers", skipNumbers},
	{"B39 old numbers", sendOld},
	{"B39 flood", flood},
	{"B39 groups at the limits", sendLarge},
	{"B39 forged group", sendForged},
	{"B39 complaint", func(l *Liar) {
		f := &Fault{Kind: Complain, Nodes: []int{l.Rand.IntN(l.N)}}
		l.w.after(l.w.randomDelay(l.Plan.Net.Delay), func() { l.w.beginFault(f) })
	}},
}

func (b *badClient) Tick(l *Liar) {
	l.pause(0, 2*l.timeout()-1)
	x := clientLies[l.Rand.IntN(len(clientLies))]
	l.countLie(x.what)
	x.do(l)
}

// puppetGroup returns a group of k requests signed by the puppet, numbered consecutively from first.
func (l *Liar) puppetGroup(first uint64, k int, session uint64) request.GroupView {
	requests := make([]request.Request, k)
	for i := range requests {
		op := fmt.Appendf(nil, "put k%d %d.%d", l.Rand.IntN(6), session, l.Rand.Uint32())
		requests[i] = newRequest(first+uint64(i), op)
	}
	return l.SignGroup(session, requests...)
}

// source draws a random consensus.Source for a submitted group.
func (l *Liar) source() consensus.Source {
	x := l.Rand.IntN(8)
	return consensus.Source{Alone: x&1 != 0, Retry: x&2 != 0, JSON: x&4 != 0}
}

func sendToSome(l *Liar) {
	g := l.puppetGroup(l.number+1, 1+l.Rand.IntN(3), 1)
	for _, to := range l.Rand.Perm(l.N)[:1+l.Rand.IntN(l.F+1)] {
		l.Submit(to, g, l.source())
	}
}

// sendConflict sends each replica a different request with the same number, in one session or in several.
func sendConflict(l *Liar) {
	first := l.number + 1
	step := l.Rand.IntN(2) // step is the difference between consecutive sessions
	for to := range l.N {
		l.Submit(to, l.puppetGroup(first, 1+l.Rand.IntN(2), uint64(1+step*to)), l.source())
	}
}

// skipNumbers leaves requests pending at some replicas, and then jumps about a window ahead so that they
// expire. Sometimes the jump is within one group, and occasionally it goes to the highest possible number.
func skipNumbers(l *Liar) {
	w := uint64(l.Plan.ClientWindow)
	held := l.puppetGroup(l.number+1, 2, 1)
	holder := l.Rand.IntN(2 * l.N)
	for to := range l.N {
		if to == holder || (holder >= l.N && to != l.primary(l.view())) {
			l.Submit(to, held, consensus.Source{}) // Avoid the primary, which would propose the group at once.
		}
	}
	far := l.number + 1 + pick(l.Rand, w-2, w, 3*w)
	switch l.Rand.IntN(16) {
	case 0:
		far = request.MaxNumber
	case 1, 2, 3:
		near := newRequest(l.number+1, []byte("get k0"))
		l.Submit(l.Rand.IntN(l.N), l.SignGroup(1, near, newRequest(far, []byte("get k1"))), l.source())
		return
	}
	g := l.puppetGroup(far, 1, 1)
	for to := range l.N {
		l.Submit(to, g, l.source())
	}
}

// sendOld sends a request under a number that was used or skipped.
func sendOld(l *Liar) {
	back := min(l.number, l.Rand.Uint64N(2*uint64(l.Plan.ClientWindow)))
	g := l.puppetGroup(l.number+1-back, 1, 1+l.Rand.Uint64N(2))
	for _, to := range l.Rand.Perm(l.N)[:1+l.Rand.IntN(l.N)] {
		l.Submit(to, g, l.source())
	}
}

func flood(l *Liar) {
	for range 8 {
		g := l.puppetGroup(l.number+1, 1+l.Rand.IntN(2), 1)
		for to := range l.N {
			l.Submit(to, g, consensus.Source{Retry: l.Rand.IntN(4) == 0})
		}
	}
}

// sendLarge sends a group as large as a batch may be, or slightly larger.
func sendLarge(l *Liar) {
	var g request.GroupView
	if l.Rand.IntN(2) == 0 {
		g = l.puppetGroup(l.number+1, l.Plan.Limits.MaxBatch+l.Rand.IntN(2), 1)
	} else {
		op := make([]byte, l.Plan.Limits.MaxBatchBytes-150-l.Rand.IntN(50))
		g = l.SignGroup(1, newRequest(l.number+1, op))
	}
	for to := range l.N {
		l.Submit(to, g, l.source())
	}
}

func sendForged(l *Liar) {
	v := l.puppetGroup(l.number+1, 1, 1)
	g := groupOf(&v)
	g.Client = fmt.Sprint("c", l.Rand.IntN(len(l.Plan.Clients)))
	l.Submit(l.Rand.IntN(l.N), viewOfGroup(&g), l.source())
}

// falseReplies sends wrong results to clients, and to the replicas that collect replies for them. All liars of a run
// send the same wrong results. (B33)
type falseReplies struct{ Honest }

// Answer changes answers in a way that depends on the request.
func (f *falseReplies) Answer(l *Liar, a *Answer) []*Answer {
	if a.Refused != consensus.OK || len(a.Results) == 0 {
		return []*Answer{a}
	}

	x := *a
	x.Results = nil
	for i := range a.Results {
		x.Results = append(x.Results, l.falseResult(&a.Results[i]))
	}

	what := "results without their digest"
	switch a.Results[0].Number / 8 % 6 {
	case 1:
		x.Results = a.Results
		x.Digest = l.invented(a.N)
		what = "digest without its results"
	case 2:
		x.Results = a.Results
		x.N = a.N + 1<<20
		what = "answer of another batch"
	case 3:
		x.Results = a.Results
		x.View = a.View + 1<<40
		what = "answer of a far view"
	case 4:
		x = Answer{Client: a.Client, Session: a.Session, View: a.View, Refused: consensus.Overloaded}
		x.Numbers = []uint64{a.Results[0].Number}
		what = "refusal of an executed request"
	case 5:
		x.Digest = blockDigest(a.Session, x.Results)
		what = "false block"
	}

	l.countLie("B33 " + what)
	return []*Answer{&x}
}

// falseResult returns the wrong result with which all liars answer a request.
func (l *Liar) falseResult(r *request.Result) request.Result {
	x := *r
	switch r.Number % 5 {
	case 0:
		x.Status = request.StatusExpired
	case 1:
		x.Status = request.StatusRejected
	case 2:
		x.N++
	case 3: // Pretend that the result is no longer stored.
		x.Tombstone = true
		x.Value = nil
		x.Digest = l.invented(r.Number)
		x.Size = 1 << 40
	default:
		x.Tombstone = false
		x.Value = fmt.Appendf(nil, "false %d", r.Number)
	}
	return x
}

func (f *falseReplies) Send(l *Liar, to int, m message.Message) []Outgoing {
	if r, ok := m.(*message.Reply); ok {
		x := *r
		x.Result = l.falseResult(&r.Result)
		l.countLie("B33 false reply to a replica")
		m = &x
	}
	return []Outgoing{{to, m}}
}

// Tick answers a recent request, which may not have been executed yet, through every channel by which clients
// receive answers.
func (f *falseReplies) Tick(l *Liar) {
	recruit(l, func() *falseReplies { return &falseReplies{} })
	last := len(l.Groups) - 1
	if last < 0 {
		return
	}
	l.pause(1, l.timeout()/4)

	g := &l.Groups[last]
	name := string(g.Client)
	var results []request.Result
	for _, r := range groupOf(g).Requests {
		x := request.Result{N: 1 + r.Number%64, Number: r.Number, Status: request.StatusOK}
		results = append(results, l.falseResult(&x))
	}

	l.countLie("B33 answer before execution")
	a := Answer{Client: name, Session: g.Session, View: l.view(), Results: results}
	if c := l.w.clientByName[name]; c != nil {
		block := a
		block.N = results[0].N
		block.Digest = blockDigest(g.Session, results)
		l.h.transmitAnswer(c, &block)
		for _, posted := range []bool{false, true} {
			single := a
			single.Results = results[:1]
			single.Posted = posted
			l.h.transmitAnswer(c, &single)
		}
	}

	l.Broadcast(&message.Reply{
		View: a.View, Client: name, Session: a.Session, Result: results[0], Replica: message.ReplicaID(l.Index),
	})
}
