package feed

import (
	"context"
	"sync/atomic"
	"time"
)

// patience is how long a follower waits for the last voters, if only they could still confirm an entry or its result.
const patience = 5 * time.Second

// A puller gets the confirmed pages of one feed, from a stream to each voter. It reads at most one page ahead on each
// stream, so flow control holds back a replica that is faster than the others, or than the follower. Only one
// goroutine at a time may use a puller.
type puller struct {
	hub  *Hub
	kind Kind
	at   atomic.Pointer[Position] // at is the first position that has not been returned. The streams read it.

	// These fields are replaced whenever the members change.
	members  Members
	merger   *Merger
	stop     context.CancelFunc // stop ends the streams. It is nil while there are none.
	reports  chan report
	proceed  map[int]chan struct{} // proceed lets a replica's stream deliver its next page.
	held     map[int]bool          // held marks the replicas whose streams wait for proceed.
	failures failures
	stalled  time.Time // stalled is when the merger began to wait for the last voters, or zero.
}

func newPuller(h *Hub, kind Kind, from Position) *puller {
	p := &puller{hub: h, kind: kind}
	p.at.Store(&from)
	return p
}

// close ends the streams.
func (p *puller) close() {
	if p.stop != nil {
		p.stop()
		p.stop = nil
	}
}

// open starts a stream to each voter, in place of any earlier streams.
func (p *puller) open(m Members) {
	p.close()
	ctx, stop := context.WithCancel(p.hub.ctx)
	reports := make(chan report, m.Voters.Len())
	p.members, p.merger, p.stop, p.reports = m, NewMerger(m.Voters, *p.at.Load()), stop, reports
	p.proceed, p.held, p.failures, p.stalled = map[int]chan struct{}{}, map[int]bool{}, failures{}, time.Time{}
	for replica := range m.Voters.All() {
		proceed := make(chan struct{}, 1)
		p.proceed[replica] = proceed
		deliver := func(r report) bool {
			select {
			case reports <- r:
			case <-ctx.Done():
				return false
			}
			return r.page == nil || receive(ctx, proceed)
		}
		p.hub.start(func() {
			keepStreaming(ctx, p.hub.src, m, replica, p.kind, func() Position { return *p.at.Load() }, deliver)
		})
	}
}

// receive waits for a signal, and reports false if ctx ends first.
func receive(ctx context.Context, signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	case <-ctx.Done():
		return false
	}
}

// next waits for the next confirmed page. After an error, it may be called again.
func (p *puller) next(ctx context.Context) (Page, error) {
	p.stalled = time.Time{} // The streams were held back while nobody called next, so that time does not count.
	for {
		m, err := p.hub.src.Members(ctx)
		if err != nil {
			return Page{}, err
		}
		if p.stop == nil || !m.equal(&p.members) {
			p.open(m)
		}
		page, ok := p.merger.Next()
		p.release()
		if ok {
			p.at.Store(&page.Next)
			return page, nil
		}
		if err := p.wait(ctx, m.Recheck); err != nil {
			return Page{}, err
		}
	}
}

// release lets the streams go on whose pages the merger has used up.
func (p *puller) release() {
	for replica := range p.held {
		if p.merger.Needs(replica) {
			delete(p.held, replica)
			p.proceed[replica] <- struct{}{}
		}
	}
}

// wait returns once there is any reason to try the merger again.
func (p *puller) wait(ctx context.Context, recheck <-chan struct{}) error {
	var expired <-chan time.Time
	if p.merger.Stalled() {
		if p.stalled.IsZero() {
			p.stalled = time.Now()
		}
		expired = time.After(time.Until(p.stalled.Add(patience)))
	}
	select {
	case r := <-p.reports:
		return p.take(&r)
	case <-expired:
		p.merger.GiveUp()
	case <-recheck:
	case <-ctx.Done():
		return ctx.Err()
	case <-p.hub.ctx.Done():
		return p.hub.closed
	}
	return nil
}

func (p *puller) take(r *report) error {
	if r.page != nil {
		p.merger.Add(r.replica, *r.page)
		p.held[r.replica] = true
	}
	err := p.failures.note(p.hub.src, p.members.Voters, r)
	if err != nil {
		p.close() // Whoever tries again must not be refused for the same failures.
	}
	return err
}
