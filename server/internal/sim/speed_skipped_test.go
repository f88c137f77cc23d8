package sim

import (
	"bytes"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// In these tests, a client tries to depose a correct primary with groups that the primary proposes, but that execution
// then skips or finds expired. The primary and the backups must not draw different conclusions from those.

// farAhead is a number that closes all ordinary ones.
const farAhead = 1 << 20

// atOnce gives the primary a group without using its links, so that several arrive together and in order.
func (x trickster) atOnce(g request.GroupView) { x.w.hosts[0].submit(g, consensus.Source{}) }

func (x trickster) group(id int, number uint64, size int) request.GroupView {
	return x.signed(x.id(id), 1, number, size)
}

func (x trickster) retirement(id int) request.GroupView {
	retire := newRequest(request.MaxNumber, []byte(request.RetireOp))
	return x.w.keys.signGroupAs(&request.Group{Client: x.id(id), Session: 1, Requests: []request.Request{retire}}, x.name)
}

// regrant has the administrator replace the trickster's grant, and gives the primary that request at once.
func (x trickster) regrant(g request.Grant) {
	a := x.w.authority
	a.grant(g)
	last := len(a.queue) - 1
	x.atOnce(x.w.keys.signGroup(&request.Group{Client: request.AdminClient, Session: 1, Requests: []request.Request{
		{Number: a.number + uint64(last), Kind: request.KindConfig, Op: a.queue[last], ClientTime: request.NoClientTime},
	}}))
}

// withIDs limits the trickster's name to the given number of ids, of which the name itself is the first.
func withIDs(ids uint32, edit func(*Plan)) func(*Plan) {
	return func(p *Plan) {
		p.Clients[1].ids = ids
		if edit != nil {
			edit(p)
		}
	}
}

// skipsAHighNumber has a high number ordered under an id beyond its quota, and retires another id to make room. It
// then queues a backlog, and gives the backups a lower number.
func skipsAHighNumber(x trickster) {
	x.toPrimary(0, 1, 10)
	x.w.after(500*millisecond, func() {
		x.atOnce(x.group(1, farAhead, 10))
		x.atOnce(x.retirement(0))
		for n := range uint64(400) {
			x.atOnce(x.group(1, 10+n, 5000))
		}
		x.w.after(1200*millisecond, func() { x.viaBackups(1, 1, 100) })
	})
}

// overdrawsBeyondTheQuota runs into debt with a large group that leaves no entry in the client table. A small one
// waits behind it, which the backups see only later.
func overdrawsBeyondTheQuota(x trickster) {
	x.atOnce(x.group(0, 1, 200<<10))
	x.atOnce(x.group(1, 1, 100))
	x.w.after(oneSecond, func() { x.viaBackups(1, 1, 100) })
}

// queuesBeyondTheQuota has the backups wait for a group behind a long backlog, all of which execution skips.
func queuesBeyondTheQuota(x trickster) {
	for n := range uint64(700) {
		x.viaLiar(0, 1+n, 3000)
	}
	x.w.after(oneSecond, func() { x.viaBackups(1, 1, 100) })
}

// overdrawsWhileRevoked runs into debt with a large group that its revocation overtakes, as may happen when a key is
// replaced. It then gets its rights back.
func overdrawsWhileRevoked(x trickster) {
	x.toPrimary(0, 1, 10)
	x.w.after(oneSecond, func() {
		x.regrant(request.Grant{Name: x.name})
		x.atOnce(x.group(0, 2, 200<<10))
		x.w.after(700*millisecond, func() { x.regrant(x.w.grantTo(x.name)) })
		x.w.after(1500*millisecond, func() { x.viaBackups(0, 3, 100) })
	})
}

// uploadsWhileRevoked has its largest upload proposed just behind its revocation.
func uploadsWhileRevoked(x trickster) {
	x.regrant(request.Grant{Name: x.name})
	x.atOnce(x.group(0, 1, 1000<<10))
}

// pair returns a group with two numbers, of which the second request has the given size.
func (x trickster) pair(id int, first, second uint64, size int) request.GroupView {
	op := append([]byte("op"), bytes.Repeat([]byte{'x'}, size)...)
	requests := []request.Request{newRequest(first, op[:2]), newRequest(second, op)}
	return x.w.keys.signGroupAs(&request.Group{Client: x.id(id), Session: 1, Requests: requests}, x.name)
}

// overtakesItsUploads fills the links with large groups, whose numbers small ones use up first.
func overtakesItsUploads(x trickster) {
	x.counting(300*millisecond, func(n uint64) {
		x.atOnce(x.group(1, n, 150<<10)) // This keeps the next two in the queue together.
		x.atOnce(x.group(0, 2*n+1, 200<<10))
		x.atOnce(x.pair(0, 2*n, 2*n+1, 10))
	})
}

// repeatsFirstNumbers fills the links with groups that each begin with the number of a small one in the same batch.
func repeatsFirstNumbers(x trickster) {
	x.counting(20*millisecond, func(n uint64) {
		x.atOnce(x.group(0, 2*n, 10))
		x.atOnce(x.pair(0, 2*n, 2*n+1, 20<<10))
	})
}

// expiresItsUploads fills the links with large groups, each behind a small one that closes its number.
func expiresItsUploads(size int, interval int64, newIDs bool) func(trickster) {
	return func(x trickster) {
		x.counting(interval, func(n uint64) {
			id := 0
			if newIDs {
				id = int(n)
				x.atOnce(x.retirement(id - 1))
			}
			x.atOnce(x.group(id, n*farAhead, 10))
			x.atOnce(x.group(id, n*farAhead-farAhead/2, size))
		})
	}
}

// uploadsUnderARetiredID fills the links with groups that are all answered as expired.
func uploadsUnderARetiredID(x trickster) {
	x.atOnce(x.retirement(0))
	x.counting(100*millisecond, func(n uint64) { x.atOnce(x.group(0, n, 100<<10)) })
}

// overreachesAsAHolder gets the admin right, and has the faulty backup relay groups whose numbers are higher than a
// holder may use under the administrators' id.
func overreachesAsAHolder(x trickster) {
	grant := x.w.grantTo(x.name)
	grant.Rights |= request.RightAdmin
	x.regrant(grant)

	x.counting(100*millisecond, func(n uint64) {
		g := request.Group{Client: request.AdminClient, Session: 1}
		for i := range uint64(request.MaxGroup) {
			number := n*request.MaxGroup + farAhead + i
			g.Requests = append(g.Requests, request.Request{
				Number: number, Kind: request.KindConfig, Op: grant.AppendOp(nil), ClientTime: request.NoClientTime,
			})
		}
		x.w.hosts[0].enqueueMessage(3, &message.Relay{Group: x.w.keys.signGroupAs(&g, x.name)})
	})
}

func TestL9ASkippedNumberDoesNotHoldUpALowerOne(t *testing.T) {
	t.Parallel()
	w := wantTrickFails(t, withIDs(2, onLinksOf(10*mbit)), skipsAHighNumber, 6)
	if w.cover["batches with skipped groups"] == 0 || w.check.history.answers[requestKey{"c1/1", 1}] == nil {
		t.Error("want the high number to be skipped, and the lower one to be executed")
	}
}

func TestL9ASkippedBacklogExtendsTheDeadlineOfItsName(t *testing.T) {
	t.Parallel()
	w := wantTrickFails(t, withIDs(1, onLinksOf(5*mbit)), queuesBeyondTheQuota, 13)
	if w.cover["batches with skipped groups"] == 0 {
		t.Error("want the backlog to be skipped")
	}
}

func TestL9GroupsWithoutEffectDoNotDeposeThePrimary(t *testing.T) {
	longtest.Slow(t)
	expires := expiresItsUploads(200<<10, 300*millisecond, false)
	for _, c := range []struct {
		name  string
		plan  func(*Plan)
		trick func(trickster)
	}{
		{"expired uploads", nil, expires},
		{"expired uploads of new ids", nil, expiresItsUploads(200<<10, 300*millisecond, true)},
		{"expired uploads without keys", func(p *Plan) { p.Limits.Signed = false }, expires},
		{"an upload during a revocation", onLinksOf(10 * mbit), uploadsWhileRevoked},
		{"repeated first numbers", nil, repeatsFirstNumbers},
		{"numbers that a holder may not use", onLinksOf(4 * mbit), overreachesAsAHolder},
	} {
		t.Run(c.name, func(t *testing.T) { wantTrickFails(t, c.plan, c.trick, 9) })
	}
}
