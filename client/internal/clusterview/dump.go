package clusterview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// This file reads the requests that a cluster has executed, without trusting any single replica.
//
// Replicas hold different ranges of batches and split them into pages at different points, so their pages are
// compared batch by batch. A batch is accepted once f+1 voters have sent the same requests for it.

const (
	// A replica that has not executed the next batch is asked again after lagPause, at most lagRounds
	// times in a row.
	lagPause  = 100 * time.Millisecond
	lagRounds = 10
)

// A DumpReader reads the history from the voters of one epoch.
type DumpReader struct {
	Voters quorum.Voters

	// Fetch asks one replica for the page that starts at batch from. It is called concurrently for different
	// replicas. It must honour ctx, and must time out if the replica does not answer.
	Fetch func(ctx context.Context, replica int, from uint64) (*pbftv1.DumpResponse, error)

	// Batch is called with the requests of each non-empty batch, in order. An error ends the reading.
	Batch func([]*pbftv1.DumpEntry) error

	// Gap is called for each range of batches that were executed but that too few replicas hold. An error ends the
	// reading.
	Gap func(DumpGap) error
}

// A DumpGap is a range of batches, from First to Last inclusive, for which there are no f+1 matching copies.
type DumpGap struct {
	First, Last uint64
	Holders     quorum.Set // Holders are the replicas that claim to hold some of them.
}

// A DumpReport describes how a call of Read ended.
type DumpReport struct {
	Next uint64 // Next is the first batch that was not read.

	// Complete is set if a quorum has reported that its history ends before batch Next. Every request that was
	// answered before the reading began is then in a batch before Next.
	Complete bool

	// Ahead and Behind hold the replicas that were still answering at the end. Those in Ahead claim to
	// have executed batch Next, and those in Behind do not.
	Ahead, Behind quorum.Set

	Liars    quorum.Set       // Liars holds the replicas that contradicted f+1 others about a batch.
	Failures []quorum.Failure // Failures holds the errors of the replicas that dropped out.
}

// ErrDumpCutShort is the error for a history whose end too few voters confirm.
var ErrDumpCutShort = errors.New("the history is cut short")

// A source holds the state of one replica during a call of Read.
type source struct {
	page  *pbftv1.DumpResponse // page is the latest page, without the entries that have been consumed.
	busy  bool                 // busy is set while a question is under way.
	out   bool                 // out is set once the replica has failed or lied.
	again bool                 // again is set if the replica is to be asked again although it had no more batches.
	end   uint64               // end is where the replica first reported its history to end, or 0.
}

// A reading is the state of one call of Read.
type reading struct {
	*DumpReader
	DumpReport
	sources map[int]*source
	answers chan quorum.Answer[*pbftv1.DumpResponse]
	wg      sync.WaitGroup
	gap     DumpGap // gap is the gap that has yet to be reported, or zero if there is none.
	rounds  int     // rounds counts the pauses since the last batch was accepted.
}

// Read reads the history from the given batch to its end. It keeps one page per replica in memory, and does not
// wait for a slow replica as long as f+1 others agree.
func (r *DumpReader) Read(ctx context.Context, from uint64) (DumpReport, error) {
	x := &reading{
		DumpReader: r, DumpReport: DumpReport{Next: max(from, 1)}, sources: map[int]*source{},
		answers: make(chan quorum.Answer[*pbftv1.DumpResponse], r.Voters.Len()),
	}
	for i := range r.Voters.All() {
		x.sources[i] = &source{}
	}

	asking, cancel := context.WithCancel(ctx)
	err := x.run(asking)
	cancel()
	x.wg.Wait()

	x.Ahead, x.Behind = x.sides()
	if err == nil || errors.Is(err, ErrDumpCutShort) {
		if gapErr := x.reportGap(); gapErr != nil {
			err = gapErr
		}
	}
	return x.DumpReport, err
}

func (x *reading) run(ctx context.Context) error {
	for {
		if err := x.advance(); err != nil {
			return err
		}
		if x.Voters.Decide(x.where(func(s *source) bool { return s.end != 0 && s.end <= x.Next })) {
			x.Complete = true
			return nil
		}
		var pause <-chan time.Time
		x.ask(ctx)
		if x.where(func(s *source) bool { return s.busy }) == 0 {
			switch ahead, behind := x.sides(); {
			case ahead != 0 && behind != 0 && x.rounds < lagRounds:
				pause = time.After(lagPause)
			case x.Voters.Vouch(ahead):
				x.skip(ahead)
				continue
			case ahead == 0 && x.Voters.Vouch(behind):
				return nil
			default:
				return ErrDumpCutShort
			}
		}
		select {
		case a := <-x.answers:
			x.take(a)
		case <-pause:
			x.rounds++
			for _, s := range x.sources { //maporder: each by itself
				s.again = true
			}
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// where returns the replicas that have not dropped out, and satisfy a condition.
func (x *reading) where(holds func(*source) bool) quorum.Set {
	return x.Voters.Where(func(i int) bool { return !x.sources[i].out && holds(x.sources[i]) })
}

// sides returns the replicas that claim to have executed the next batch, and those that do not.
func (x *reading) sides() (ahead, behind quorum.Set) {
	return x.where(func(s *source) bool { return s.page.GetEnd() > x.Next }),
		x.where(func(s *source) bool { return s.page != nil && s.page.GetEnd() <= x.Next })
}

// ask requests the next page from each replica whose current page is used up.
func (x *reading) ask(ctx context.Context) {
	due := x.where(func(s *source) bool {
		if s.busy {
			return false
		}
		if s.page == nil {
			return true
		}

		usedUp := s.page.GetEnd() <= x.Next
		return usedUp && (s.page.GetNext() != 0 || s.again)
	})

	for i := range due.All() {
		x.sources[i].busy = true
		x.sources[i].again = false
		from := x.Next
		x.wg.Go(func() {
			page, err := x.Fetch(ctx, i, from)
			if err == nil {
				err = checkPage(page, from)
			}
			x.answers <- quorum.Answer[*pbftv1.DumpResponse]{Replica: i, Value: page, Err: err}
		})
	}
}

func (x *reading) take(a quorum.Answer[*pbftv1.DumpResponse]) {
	s := x.sources[a.Replica]
	s.busy = false
	if a.Err != nil {
		s.out = true
		x.Failures = append(x.Failures, quorum.Failure{Replica: a.Replica, Err: a.Err})
		return
	}
	s.page = a.Value
	if s.end == 0 && s.page.GetNext() == 0 {
		s.end = s.page.GetEnd()
	}
}

// holders returns the replicas whose pages have the next batch.
func (x *reading) holders() quorum.Set {
	return x.where(func(s *source) bool { return s.page.GetBegin() <= x.Next && x.Next < s.page.GetEnd() })
}

// advance delivers all batches on which f+1 of the current pages agree, and drops the replicas that contradict them.
func (x *reading) advance() error {
	for holders := x.holders(); x.Voters.Vouch(holders); holders = x.holders() {
		var tally quorum.Tally[string]
		for i := range holders.All() {
			tally.Add(i, encode(x.sources[i].batch(x.Next)))
		}
		agreed, ok := tally.Agreed(x.Voters)
		if !ok {
			return nil
		}

		var requests []*pbftv1.DumpEntry
		for i := range holders.All() {
			s := x.sources[i]
			if tally.Saying(agreed).Has(i) {
				requests = s.batch(x.Next)
			} else {
				s.out = true
				x.Liars = x.Liars.With(i)
			}
		}

		err := x.reportGap()
		if err == nil && len(requests) > 0 {
			err = x.Batch(requests)
		}
		if err != nil {
			return err
		}

		x.Next++
		x.rounds = 0
	}
	return nil
}

// batch returns the requests of batch n in the page, and forgets those of earlier batches.
func (s *source) batch(n uint64) []*pbftv1.DumpEntry {
	entries := s.page.GetEntries()
	for len(entries) > 0 && entries[0].GetN() < n {
		entries = entries[1:]
	}
	s.page.Entries = entries
	if end := slices.IndexFunc(entries, func(e *pbftv1.DumpEntry) bool { return e.GetN() > n }); end >= 0 {
		return entries[:end]
	}
	return entries
}

// encode returns a string that is equal for two batches if and only if their requests are.
func encode(requests []*pbftv1.DumpEntry) string {
	var b []byte
	for _, e := range requests {
		b = crypto.AppendBytes(crypto.AppendU64(crypto.AppendString(b, e.GetClient()), e.GetNumber()), e.GetOp())
	}
	return string(b)
}

// skip records a gap, and moves on to the first batch that f+1 of the replicas in ahead may hold. It never goes
// beyond what f+1 of them have executed, so a faulty replica cannot make it skip batches that the others have
// yet to send.
func (x *reading) skip(ahead quorum.Set) {
	var begins []uint64
	for i := range ahead.All() {
		begins = append(begins, max(x.sources[i].page.GetBegin(), x.Next+1))
	}
	slices.Sort(begins)
	executed, _ := x.Voters.Reached(func(i int) (uint64, bool) { return x.sources[i].page.GetEnd(), ahead.Has(i) })
	next := min(begins[x.Voters.WeakQuorum()-1], executed)
	x.gap.First = cmp.Or(x.gap.First, x.Next)
	x.gap.Last = next - 1
	x.gap.Holders |= ahead & x.where(func(s *source) bool { return s.page.GetBegin() < min(next, s.page.GetEnd()) })
	x.Next = next
}

func (x *reading) reportGap() error {
	gap := x.gap
	if gap == (DumpGap{}) {
		return nil
	}
	x.gap = DumpGap{}
	return x.Gap(gap)
}

// checkPage rejects a page that contains batches that were not requested or are out of order, or that continues
// without making progress.
func checkPage(page *pbftv1.DumpResponse, from uint64) error {
	begin := page.GetBegin()
	end := page.GetEnd()
	next := page.GetNext()

	endsOrAdvances := next == 0 || (next == end && begin < end)
	ok := from <= begin && begin <= end && endsOrAdvances
	last := begin
	for _, e := range page.GetEntries() {
		ok = ok && last <= e.GetN() && e.GetN() < end
		last = e.GetN()
	}

	if !ok {
		return fmt.Errorf("it sent an invalid page (first batch %d, end %d, next batch %d)",
			begin, end, next)
	}
	return nil
}
