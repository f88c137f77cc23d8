package sim

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// groupOf decodes a group so that it can be modified.
func groupOf(v *request.GroupView) request.Group {
	g := request.Group{Client: string(v.Client), Session: v.Session, Signature: v.Signature, Origin: v.Origin}
	var r request.Request
	for cur := v.Cursor(); cur.Next(&r); {
		g.Requests = append(g.Requests, r)
	}
	return g
}

// someGroup returns a random group that the liars know, or nil.
func (s *swapping) someGroup(l *Liar) *request.GroupView {
	known := slices.Concat(s.groups, l.Groups)
	if len(known) == 0 {
		return nil
	}
	return &known[l.Rand.IntN(len(known))]
}

// fitting returns the longest prefix of groups that fits in a batch.
func (l *Liar) fitting(groups []request.GroupView) []request.GroupView {
	count := 0
	size := 4
	for i := range groups {
		count += groups[i].Count
		size += 4 + len(groups[i].Raw)
		if count > l.Plan.Limits.MaxBatch || size > l.Plan.Limits.MaxBatchBytes {
			return groups[:i]
		}
	}
	return groups
}

// falseRequests proposes and relays requests that no client sent in this form. (B9)
type falseRequests struct {
	swapping
	number uint64 // number is the puppet's request number that conflict reuses, or zero.
}

func (f *falseRequests) Send(l *Liar, to int, m message.Message) []Outgoing {
	return f.swap(l, to, m, f.propose)
}

func (f *falseRequests) propose(l *Liar, m *message.PrePrepare) *message.Batch {
	groups := slices.Clone(m.Batch.Groups)
	switch k := l.Rand.IntN(12); {
	case k == 0: // Do this rarely, because the others replace such a primary.
		if genuine := f.someGroup(l); genuine != nil {
			groups = slices.Insert(groups, 0, forgeGroup(l, genuine))
		}
	case k < 4:
		groups = append(f.conflict(l), groups...)
	case k < 7:
		for i := range groups {
			groups[i] = withOrigin(l, &groups[i])
		}
	default:
		return nil
	}
	groups = l.fitting(groups)
	if len(groups) == 0 {
		return nil
	}
	l.countLie("B09 proposal with false requests")
	return l.another(m, m.Batch.Header.N, groups...)
}

// forgeGroup alters a genuine group, so that its client's signature is no longer valid.
func forgeGroup(l *Liar, genuine *request.GroupView) request.GroupView {
	g := groupOf(genuine)
	last := &g.Requests[len(g.Requests)-1]
	switch l.Rand.IntN(7) {
	case 0: // Change the content.
		last.Op = []byte("put k2 forged")
	case 1: // Change the request number.
		if last.Number < request.MaxNumber {
			last.Number++
		} else { // No higher number can be encoded.
			last.Op = []byte("put k2 forged")
		}
	case 2: // Use another client's name.
		g.Client = fmt.Sprint("c", (int(g.Client[len(g.Client)-1]-'0')+1)%len(l.Plan.Clients))
	case 3: // Change the content, and sign it as the puppet.
		last.Op = []byte("put k3 invented")
		other := g
		other.Client = puppet
		l.w.keys.signGroup(&other)
		g.Signature = other.Signature
	case 4: // Change the content, and omit the signature.
		last.Op = []byte("delete k4")
		g.Signature = nil
	case 5: // Use an unknown client's name.
		g.Client = pick(l.Rand, "nobody", "admin", "member/0")
	case 6:
		g.Signature = bytes.Clone(g.Signature)
		g.Signature[l.Rand.IntN(len(g.Signature))]++
	}
	return viewOfGroup(&g)
}

// conflict returns up to three different requests from the puppet that share one number, in one session or in
// several.
func (f *falseRequests) conflict(l *Liar) (list []request.GroupView) {
	if f.number == 0 || l.Rand.IntN(2) == 0 {
		list = append(list, l.Group("put k5 0"))
		f.number = l.number
	}
	for i := range 1 + l.Rand.IntN(2) {
		r := newRequest(f.number, fmt.Appendf(nil, "put k5 %d", i+1))
		list = append(list, l.SignGroup(1+l.Rand.Uint64N(2), r))
	}
	return list
}

// withOrigin returns a genuine group with a different origin. The signature does not cover the origin.
func withOrigin(l *Liar, v *request.GroupView) request.GroupView {
	origin := pick(l.Rand, 0, uint16(1+l.Rand.IntN(l.N)), math.MaxUint16)
	g := v.Rebase(v.WithOrigin(origin))
	g.Origin = origin
	return g
}

func (f *falseRequests) Tick(l *Liar) {
	l.pause(0, l.timeout()/2-1)
	genuine := f.someGroup(l)
	if genuine == nil {
		return
	}
	m := &message.Relay{Watch: l.Rand.IntN(2) == 0, Answer: l.Rand.IntN(4) == 0}
	switch l.Rand.IntN(4) {
	case 0:
		m.Group = forgeGroup(l, f.someGroup(l))
	case 1:
		m.Group = f.conflict(l)[0]
	case 2:
		m.Group = withOrigin(l, genuine)
	case 3: // Relay a group that is too large for any batch.
		m.Group = l.puppetGroup(l.number+1, l.Plan.Limits.MaxBatch+1, 1)
	}
	l.countLie("B09 relay of a false request")
	if l.Rand.IntN(2) == 0 {
		l.Broadcast(m)
	} else {
		l.Send(l.Rand.IntN(l.N), m)
	}
}

// repeating proposes and relays requests several times, including ones that have been executed. (B10)
type repeating struct {
	swapping
}

func (r *repeating) Send(l *Liar, to int, m message.Message) []Outgoing {
	return r.swap(l, to, m, r.repeat)
}

func (r *repeating) repeat(l *Liar, m *message.PrePrepare) *message.Batch {
	if l.Rand.IntN(4) == 0 {
		return nil
	}
	groups := slices.Clone(m.Batch.Groups)
	for range 1 + l.Rand.IntN(4) {
		if g := r.someGroup(l); g != nil {
			groups = append(groups, *g)
		}
		if k := len(m.Batch.Groups); k > 0 {
			groups = append(groups, m.Batch.Groups[l.Rand.IntN(k)])
		}
	}
	groups = l.fitting(groups)
	l.Rand.Shuffle(len(groups), func(i, j int) { groups[i], groups[j] = groups[j], groups[i] })
	l.countLie("B10 proposal with repeated requests")
	return l.another(m, m.Batch.Header.N, groups...)
}

func (r *repeating) Tick(l *Liar) {
	l.pause(0, l.timeout()/2-1)
	for range 1 + l.Rand.IntN(3) {
		if g := r.someGroup(l); g != nil {
			l.countLie("B10 relay of a repeated request")
			l.Broadcast(&message.Relay{Group: *g, Watch: l.Rand.IntN(2) == 0, Answer: l.Rand.IntN(3) == 0})
		}
	}
}

// impostor proposes requests in the names of other clients, with a valid signature by the puppet. A batch
// that contains them is valid, but they must not be executed, and must not block the clients' own requests
// with the same numbers. (B46)
type impostor struct{ swapping }

func (i *impostor) Send(l *Liar, to int, m message.Message) []Outgoing {
	return i.swap(l, to, m, i.pose)
}

func (i *impostor) pose(l *Liar, m *message.PrePrepare) *message.Batch {
	if !l.Plan.Limits.Signed || l.Rand.IntN(3) > 0 {
		return nil
	}
	genuine := i.someGroup(l)
	if genuine == nil || string(request.NameOf(genuine.Client)) == request.AdminClient {
		return nil
	}
	g := groupOf(genuine)
	g.Requests[0].Op = []byte("put k1 stolen")
	groups := slices.Clone(m.Batch.Groups)
	if l.Rand.IntN(2) == 0 { // Also drop the client's own groups.
		own := func(g request.GroupView) bool { return string(g.Client) == string(genuine.Client) }
		groups = slices.DeleteFunc(groups, own)
	}
	groups = slices.Insert(groups, 0, l.w.keys.signGroupAs(&g, puppet))
	l.countLie("B46 proposal with another client's name and its own key")
	return l.another(m, m.Batch.Header.N, l.fitting(groups)...)
}
