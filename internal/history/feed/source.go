package feed

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A Source connects a [Hub] to the replicas. Its methods must be safe for concurrent use.
type Source interface {
	// Members returns the replicas whose pages count. It may wait until they are known. An error ends the follower.
	Members(ctx context.Context) (Members, error)
	// Stream passes one replica's pages to take, from the given position on, until take returns false or the stream ends.
	// The pages must be consecutive, and must have passed Page.Check. Stream returns io.EOF if the replica has ended the
	// stream cleanly. The pages must have only the selected entries.
	Stream(ctx context.Context, m Members, replica int, s Selection, from Position, take func(Page) bool) error
	// Verdict returns an error if the latest failures of the replicas' streams show that retrying is useless.
	Verdict(voters quorum.Voters, failures map[int]error) error
	// Outvoted reports replicas whose pages contradict what f+1 others have confirmed.
	Outvoted(m Members, replicas quorum.Set)
	// Locate returns the standing of a cursor that is not plain, once enough replicas agree on it. It refuses a dated
	// one with a *ReusedError.
	Locate(ctx context.Context, c Cursor) (Standing, error)
}

// A Prover is a Source that can also get a page from a single replica, which has had it signed by others.
type Prover interface {
	// Prove returns the page at a cursor. It ends where it begins if there is nothing new.
	Prove(ctx context.Context, s Selection, from Cursor) (Page, error)
}

// Members describes the voters of one epoch.
type Members struct {
	Voters quorum.Voters
	Epoch  uint64
	// Reconnected grows whenever f+1 voters have connected again. Every seal makes them do so, even one that uses the
	// number of the epoch again because no survivor knew of it.
	Reconnected uint64
	// Keyed is set if the voters have keys, without which their signatures prove nothing.
	Keyed bool
	// Recheck is closed when the members may have changed, or a replica may have become reachable.
	Recheck <-chan struct{}

	term uint64 // term is set by Hub.members.
}

func (m *Members) equal(o *Members) bool {
	return m.Voters == o.Voters && m.Epoch == o.Epoch && m.term == o.term
}

// A stream that has failed is opened again after a pause, which doubles up to maxPause.
const (
	firstPause = 10 * time.Millisecond
	maxPause   = time.Second
)

// A report is a replica's next page, or the error with which its stream has failed.
type report struct {
	replica int
	page    *Page
	err     error
}

// keepStreaming passes one replica's pages and failures to deliver, and reopens its stream whenever it ends, until ctx
// ends or deliver returns false. start returns the first position that is still of interest.
func keepStreaming(
	ctx context.Context, src Source, m Members, replica int, s Selection, start func() Position,
	deliver func(report) bool,
) {
	var next Position
	backoff := wait.Backoff{First: firstPause, Max: maxPause}
	for ctx.Err() == nil {
		if wanted := start(); next.Before(wanted) {
			next = wanted
		}
		from := next
		err := src.Stream(ctx, m, replica, s, from, func(p Page) bool {
			next = p.Next
			return deliver(report{replica: replica, page: &p})
		})
		if next != from {
			backoff.Reset()
		}
		if err == nil || (errors.Is(err, io.EOF) && next != from) {
			continue
		}
		if !deliver(report{replica: replica, err: err}) {
			return
		}
		backoff.Sleep(ctx)
	}
}

// failureLife is how long a failure counts. A stream that keeps failing is retried more often than that, whereas a
// stream that has recovered may have nothing to send for a long time.
const failureLife = 3 * maxPause

// failures holds the latest failure of each replica's stream.
type failures map[int]failure

type failure struct {
	err error
	at  time.Time
}

// note records a report, and if the report is a failure, returns the source's verdict.
func (f failures) note(src Source, voters quorum.Voters, r *report) error {
	if r.err == nil {
		delete(f, r.replica)
		return nil
	}
	f[r.replica] = failure{err: r.err, at: time.Now()}
	return src.Verdict(voters, f.recent())
}

// recent returns the failures that still count.
func (f failures) recent() map[int]error {
	recent := make(map[int]error)
	for replica, x := range f {
		if time.Since(x.at) <= failureLife {
			recent[replica] = x.err
		}
	}
	return recent
}
