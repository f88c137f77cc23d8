package feed

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A puller gets the confirmed pages of one feed, from a stream to each voter. It reads at most one page ahead on each
// stream, so flow control holds back a replica that is faster than the others, or than the follower. Only one
// goroutine at a time may use a puller.
type puller struct {
	hub      *Hub
	selected Selection
	at       atomic.Pointer[Position] // at is the first position that has not been returned. The streams read it.

	// These fields are replaced whenever the members change.
	members  Members
	merger   *Merger
	stop     context.CancelFunc // stop ends the streams. It is nil while there are none.
	reports  chan report
	proceed  map[int]chan struct{} // proceed lets a replica's stream deliver its next page.
	held     quorum.Set            // held holds the replicas whose streams wait for proceed.
	failures failures
	debts    debts
	opened   time.Time // opened is when the streams were started.
}

func newPuller(h *Hub, s Selection, from Position) *puller {
	p := &puller{hub: h, selected: s}
	p.at.Store(&from)
	return p
}

func (p *puller) term() uint64 { return p.members.term }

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
	p.members = m
	p.merger = NewMerger(m.Voters, *p.at.Load())
	p.stop = stop
	p.reports = reports
	p.proceed = map[int]chan struct{}{}
	p.held = 0
	p.failures = failures{}
	p.debts = debts{}
	p.opened = time.Now()

	for replica := range m.Voters.All() {
		proceed := make(chan struct{}, 1)
		p.proceed[replica] = proceed
		deliver := func(r report) bool {
			return wait.Send(ctx, reports, r) == nil && (r.page == nil || receive(ctx, proceed))
		}
		p.hub.start(func() {
			keepStreaming(ctx, p.hub.src, m, replica, p.selected, func() Position { return *p.at.Load() }, deliver)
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
	for {
		m, err := p.hub.members(ctx)
		if err != nil {
			return Page{}, err
		}
		if p.stop == nil || !m.equal(&p.members) {
			p.open(m)
		}
		p.merger.Excuse(p.debts.exhausted())
		page, ok := p.merger.Next()
		if p.merger.outvoted != 0 {
			p.hub.src.Outvoted(p.members, p.merger.outvoted)
		}
		if ok {
			p.debts.repay(&page, p.held)
		}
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

// release resumes each stream whose page the merger has consumed.
func (p *puller) release() {
	for replica := range p.held.All() {
		if p.merger.Needs(replica) {
			p.held = p.held.Without(replica)
			p.proceed[replica] <- struct{}{}
		}
	}
}

// wait returns once there is any reason to try the merger again.
func (p *puller) wait(ctx context.Context, recheck <-chan struct{}) error {
	var expired <-chan time.Time
	if stragglers := p.merger.Stragglers(); stragglers != 0 {
		began := time.Now()
		expired = time.After(p.debts.left(stragglers))
		defer func() { p.debts.charge(stragglers, time.Since(began)) }()
	}
	select {
	case r := <-p.reports:
		return p.take(&r)
	case <-expired:
	case <-recheck:
	case <-ctx.Done():
		return ctx.Err()
	case <-p.hub.ctx.Done():
		return p.hub.closed
	}
	return nil
}

// take handles a stream's report.
func (p *puller) take(r *report) error {
	if r.page != nil {
		p.merger.Add(r.replica, *r.page)
		p.held = p.held.With(r.replica)
	}
	err := p.failures.note(p.hub.src, p.members.Voters, r)
	// Closing the streams also discards their failures, so that a retry after a verdict is not refused for the same ones.
	if err != nil || (r.err != nil && p.mayHideVerdict(r.err)) {
		p.close()
	}
	return err
}

// mayHideVerdict reports whether the streams should be reopened. That is the case if the source would give up, had the
// held streams also failed with err. A stream reports nothing while it is held, so a follower whose right has been
// revoked could otherwise wait for ever with a page that no other replica will confirm.
func (p *puller) mayHideVerdict(err error) bool {
	failed := p.failures.recent()
	vouched := p.members.Voters.Vouch(p.members.Voters.Where(func(i int) bool { return failed[i] != nil }))
	if !vouched || time.Since(p.opened) < failureLife {
		return false
	}
	for replica := range p.held.All() {
		failed[replica] = err
	}
	return p.hub.src.Verdict(p.members.Voters, failed) != nil
}
