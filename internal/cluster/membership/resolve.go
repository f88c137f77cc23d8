package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/net/tcp"
)

const (
	// A replica is asked again after a pause that doubles from firstPause to longestPause.
	firstPause   = 25 * time.Millisecond
	longestPause = time.Second

	// askTimeout is the timeout for one question, after which it is assumed to be lost and is repeated.
	askTimeout = 30 * time.Second

	// skipsPerTurn is how many useless proofs of one source the search examines before it turns to the other sources. It
	// cannot give up on that source, because a correct one sends such proofs too if the client's file is newer than they.
	skipsPerTurn = 8
)

var (
	// ErrUnconfirmed is the error for an epoch that fewer than a quorum of its voters confirm.
	ErrUnconfirmed = errors.New("the cluster's members are not confirmed")

	// ErrDenied is the error for a client whose key has no rights.
	ErrDenied = errors.New("the replicas refuse this client's key")

	// ErrConflict is the error for two valid proofs that contradict each other.
	ErrConflict = errors.New("the cluster has two conflicting histories")
)

// A Resolver finds the current epoch of a cluster for a client.
//
// It asks all the replicas that it knows, follows every valid proof that any of them sends, and then also asks
// the members that it has learned about. It finishes when a quorum of the current voters confirms the epoch's
// keys and voters. f+1 replicas are never enough, because that many keys may have been retired, and then
// stolen, since the client last heard from the cluster.
//
// If no proof can be verified, because the client's file is newer than the proofs or a seal has left none, the
// Resolver believes what a quorum of the trusted voters reports.
type Resolver struct {
	// Dialer opens the connections that Conn does not provide. Resolve closes them before it returns.
	Dialer Dialer

	// Conn, if it is not nil, returns the caller's own connection to an endpoint, or nil.
	Conn func(Endpoint) grpc.ClientConnInterface

	// Learned, if it is not nil, is called with each later state of the cluster without waiting for its
	// confirmation, so that the caller stops believing retired keys immediately.
	Learned func(*Cluster)

	// Grace is how long to wait, after the confirmation, for replicas that have not answered
	// yet. One of them may have the proof of a later epoch.
	Grace time.Duration

	// Patient makes the Resolver keep asking, instead of failing, while too few replicas are reachable.
	Patient bool

	// Memo, if it is not nil, saves parsing a configuration that an earlier call of Resolve has seen.
	Memo *Memo
}

// A Resolution is what a Resolver has found out.
type Resolution struct {
	// Cluster is the latest state that could be verified, even if it is not confirmed.
	Cluster *Cluster

	// Responses holds the last response of each current replica by index, or nil.
	Responses []*pbftv1.GetConfigurationResponse

	// Refused reports whether at least f+1 voters have refused the client's key. Unless they form a quorum, the error is
	// not ErrDenied, because they may simply not have executed the key's grant yet.
	Refused bool
}

// Resolve finds the current epoch, starting from c. It always returns a Resolution. The error is nil if the
// epoch is confirmed, and otherwise wraps ErrUnconfirmed, ErrOutdated, ErrDenied or ErrConflict.
func (r Resolver) Resolve(ctx context.Context, c *Cluster) (Resolution, error) {
	asking, cancel := context.WithCancel(ctx)
	r.Memo = cmp.Or(r.Memo, new(Memo))
	s := &search{Resolver: r, start: c, cluster: c, reports: make(chan delivery)}
	err := s.run(asking)
	cancel()
	s.wg.Wait()
	for _, l := range s.links {
		_ = l.Close() // Nothing is left to send.
	}
	found := Resolution{Cluster: s.cluster}
	if errors.Is(err, ErrUnconfirmed) || errors.Is(err, ErrDenied) {
		found.Refused = s.cluster.Voters().Vouch(s.where((*report).denied))
	}
	for _, src := range s.current {
		found.Responses = append(found.Responses, src.last.response)
	}
	return found, err
}

// A search is the state of one call of Resolve. Only the calling goroutine modifies it. Each question runs on a
// goroutine of its own, which delivers its result on reports.
type search struct {
	Resolver
	start, cluster *Cluster
	current        []*source // current holds the source for each index of cluster.
	all            []*source // all holds every source so far, including those of earlier epochs.
	links          []*Link
	reports        chan delivery
	wg             sync.WaitGroup
	quickest       time.Duration // quickest is the shortest time from connecting to a first answer, or 0.
}

// A source is an endpoint that the search asks.
type source struct {
	Endpoint
	conn  grpc.ClientConnInterface // conn is nil if there is nobody to ask.
	since time.Time                // since is when the search learned of it.
	last  report
	heard bool          // heard is set once the first question has ended.
	busy  bool          // busy is set while a question is under way or scheduled.
	pause time.Duration // pause is the delay before the next question.
}

// A delivery is a report together with its source.
type delivery struct {
	from *source
	report

	rest    epochproof.Chain // rest holds the report's proofs that have yet to be examined.
	checked *Cluster         // checked is the last state with which those proofs were found not to conflict.
}

// run keeps asking until the epoch is confirmed and the grace period is over, or until the search has failed.
func (s *search) run(ctx context.Context) error {
	var grace <-chan time.Time
	giveUp := time.After(outdatedGrace)
	for {
		s.askAll(ctx)
		silent := slices.ContainsFunc(s.all, func(src *source) bool { return !src.heard })
		err := s.verdict()
		switch {
		case err == nil && !slices.ContainsFunc(s.all, s.mayAnswerInGrace), errors.Is(err, ErrDenied):
			return err
		case errors.Is(err, ErrOutdated) && (!silent || giveUp == nil):
			return err
		case err != nil && !silent && !s.Patient && s.count(s.cluster.answered) < s.cluster.anchor.Quorum:
			return err
		case err != nil:
			grace = nil
		case grace == nil:
			grace = time.After(s.Grace)
		}
		select {
		case d := <-s.reports:
			if ctx.Err() != nil { // The report would only repeat the context's error.
				return err
			}
			if err := s.take(ctx, d); err != nil {
				return err
			}
		case <-giveUp:
			giveUp = nil
		case <-grace:
			return nil
		case <-ctx.Done():
			return err
		}
	}
}

// mayAnswerInGrace reports whether a source has not answered yet but is worth waiting for. Over a long
// distance, the grace period is too short even to connect to a member that the search has only just learned of.
func (s *search) mayAnswerInGrace(src *source) bool {
	return !src.heard && time.Since(src.since)+s.Grace >= s.quickest
}

// askAll makes sure that a question to each current replica is under way or scheduled.
func (s *search) askAll(ctx context.Context) {
	for _, src := range s.sources() {
		if src.busy || src.conn == nil {
			continue
		}

		// The first question asks for all proofs since the starting epoch, in order to detect a conflicting history.
		after := s.start.Epoch()
		if src.heard {
			after = s.cluster.Epoch()
		}

		src.busy = true
		pause := src.pause
		src.pause = min(max(2*pause, firstPause), longestPause)
		if src.heard { // Repeating questions faster than anybody answers them would only add to an overload.
			pause = max(pause, min(s.quickest, longestPause))
		}

		s.wg.Go(func() {
			if !tcp.DialPause(ctx, src.conn, pause) {
				return
			}

			// An answer that has waited while the machine slept must not count as new.
			asked := time.Now()
			r := s.ask(ctx, src, after)
			r.at = asked.Add(min(time.Since(asked), askTimeout))
			s.deliver(ctx, delivery{from: src, report: r, rest: r.proofs})
		})
	}
}

// deliver waits for the search to take a delivery. Those that are waiting already go first.
func (s *search) deliver(ctx context.Context, d delivery) {
	select {
	case s.reports <- d:
	case <-ctx.Done():
	}
}

// sources brings s.current up to date with the cluster, and returns it.
func (s *search) sources() []*source {
	s.current = s.current[:0]
	for i := range s.cluster.current {
		e := s.cluster.Endpoint(i)
		k := slices.IndexFunc(s.all, func(src *source) bool {
			return src.Index == i && src.Key == e.Key && slices.Equal(src.Addrs, e.Addrs)
		})
		if k < 0 {
			k = len(s.all)
			s.all = append(s.all, s.connect(e))
			s.all[k].since = time.Now()
		}
		s.current = append(s.current, s.all[k])
	}
	return s.current
}

func (s *search) connect(e Endpoint) *source {
	if len(e.Addrs) == 0 {
		return &source{Endpoint: e, heard: true}
	}
	if s.Conn != nil {
		if conn := s.Conn(e); conn != nil {
			return &source{Endpoint: e, conn: conn}
		}
	}
	l, err := s.Dialer.Dial(e)
	if err != nil {
		return &source{Endpoint: e, heard: true, last: report{err: err}}
	}
	s.links = append(s.links, l)
	return &source{Endpoint: e, conn: l}
}

// ask puts one question to a source. If the endpoint answers with an unexpected key, it may be the same replica
// after a change of key. Proofs can be verified whoever sends them, so ask fetches them anyway. This lets a
// client find the cluster even after all the keys that it knows have been replaced.
func (s *search) ask(ctx context.Context, src *source, after uint64) report {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	r := s.fetch(ctx, src.conn, after)
	if !HasOtherKey(r.err) {
		return r
	}

	l, err := s.Dialer.dialAnybody(src.Addrs)
	if err != nil {
		return r
	}
	defer func() { _ = l.Close() }()

	stranger := s.fetch(ctx, l, after)
	r.id = stranger.id
	r.proofs = stranger.proofs
	r.strangerClaim = stranger.present
	r.strangerDenied = stranger.denied()
	return r
}

// take learns from a report, and records it. If its proofs need another turn, the report is delivered again instead.
func (s *search) take(ctx context.Context, d delivery) error {
	before := s.cluster
	if err := s.follow(&d); err != nil {
		return err
	}

	if len(d.rest) > 0 {
		s.wg.Go(func() { s.deliver(ctx, d) })
	} else {
		s.record(d.from, d.report)
		if s.cluster == before {
			s.cluster = s.agreed()
		}
	}

	if s.cluster != before && s.Learned != nil {
		s.Learned(s.cluster)
	}
	return nil
}

// record makes a report the latest one of its source, which can then be asked again.
func (s *search) record(src *source, r report) {
	took := time.Since(src.since)
	if !src.heard && r.err == nil {
		s.quickest = min(cmp.Or(s.quickest, took), took)
	}

	src.last = r
	src.last.proofs = nil
	src.heard = true
	src.busy = false
}

// follow gives the remaining proofs of a delivery one turn, and applies the valid ones.
func (s *search) follow(d *delivery) error {
	c := s.cluster.Named(d.id)
	if len(d.rest) == 0 || c.anchor.Cluster != d.id {
		d.rest = nil
		return nil
	}

	if d.checked != s.cluster {
		if err := s.conflict(c, d); err != nil {
			return err
		}
		d.checked = s.cluster
	}

	anchor, accepted, rest := epochproof.FollowSome(c.anchor, d.rest, skipsPerTurn)
	d.rest = rest
	if len(accepted) > 0 {
		s.cluster = c.after(anchor, accepted)
	}
	return nil
}

// conflict returns an error if a delivery has a valid proof that contradicts one that c has accepted.
func (s *search) conflict(c *Cluster, d *delivery) error {
	for _, m := range d.proofs {
		own := c.chain.Until(m.Number()).Latest()
		if own == nil || own.Number() != m.Number() || own.Digest(d.id) == m.Digest(d.id) {
			continue
		}
		if s.start.Named(d.id).Follow(d.proofs.Until(m.Number())).chain.Latest() == m {
			return fmt.Errorf("%w: replica %d at %s has a different, valid proof of epoch %d, "+
				"so more than f keys of an earlier epoch are in the wrong hands; "+
				"get a current configuration file from an administrator",
				ErrConflict, d.from.Index, d.from.Addrs[0], m.Number())
		}
		break // Otherwise a faulty replica could make the client verify any number of signatures.
	}
	return nil
}
