package command

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// sendMessages acts as the original client.
func (p *program) sendMessages(ctx context.Context, c *cluster, id, count int) error {
	if c.cfg.Signed() {
		return cli.Misused(errors.New("clients must sign their requests in this cluster, which the original client cannot " +
			"do: use the submit command"))
	}
	if id < 0 || id >= len(c.cfg.Clients) {
		has := "no clients"
		if n := len(c.cfg.Clients); n > 0 {
			has = fmt.Sprintf("clients 0 to %d", n-1)
		}
		return cli.Misused(fmt.Errorf("client index %d is out of range: %s has %s", id, p.options.config, has))
	}
	addr := c.cfg.Clients[id].Addr()
	m := &messenger{
		p: p, c: c, id: uint64(id), client: strconv.Itoa(id), url: "http://" + addr + replyPath,
		tally: newTally(c.voters(), uint64(id)),
		http: http.Client{
			Timeout:       c.cfg.NetworkTimeout,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
	if c.cfg.Keyed() {
		m.http.Transport = &http.Transport{DialTLSContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return c.dialTLS(ctx, slices.IndexFunc(c.addrs, func(a string) bool { return strings.EqualFold(a, addr) }))
		}}
	}
	l, err := p.serveReplies(addr, m.tally)
	if err != nil {
		return err
	}
	defer func() { _ = l.Close() }()
	if count == 0 {
		return nil
	}
	next, err := m.askNextNumber(ctx)
	if err != nil {
		return err
	}
	return m.sendFrom(ctx, next, count)
}

// messenger sends numbered messages, one at a time.
type messenger struct {
	p      *program
	c      *cluster
	id     uint64
	client string // the id in the form that the replicas use
	url    string // the URL to which the replicas send their replies
	tally  *tally
	http   http.Client
}

func (m *messenger) logf(format string, args ...any) {
	fmt.Fprintf(m.p.stderr, "client %s: %s\n", m.client, escape.Printable(fmt.Sprintf(format, args...)))
}

// sendFrom sends count messages with consecutive numbers, and waits for f+1 replies to
// each.
func (m *messenger) sendFrom(ctx context.Context, number uint64, count int) error {
	for ; count > 0; number++ {
		if number > request.MaxNumber {
			return fmt.Errorf("client %s has used up its numbers: the next one would be %d, and the maximum is %d",
				m.client, number, uint64(request.MaxNumber))
		}
		err := m.sendOne(ctx, number)
		switch {
		case err == nil:
			count--
		case ctx.Err() == nil && exitCode(ctx, err) == exitReused:
			// Another program uses the same id, so the message was not executed. Send
			// it again with the next number.
			m.logf("message %d was not executed because its number is in use; continuing with the next one", number)
		default:
			return err
		}
	}
	return nil
}

// sendOne retries a message until it is answered. It starts with replica 0. After every retry_times_before_view_change
// failures, it requests a view change and moves on to the next replica. After a refusal, it moves on immediately,
// without requesting a view change.
//
// It gives up only if a quorum refuses the message permanently, or if f+1 replicas say that its number has been used or
// has expired.
func (m *messenger) sendOne(ctx context.Context, number uint64) error {
	data := strconv.FormatUint(number, 10)
	agreed := m.tally.start(number, data)
	var refusals quorum.Tally[int]
	target := 0
	failures := 0
	backoff := wait.Backoff{First: firstPause, Max: maxPause}

	for {
		word, err := m.try(ctx, target, number, data, agreed)
		if err == nil {
			return m.settle(number, &word)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		m.logf("message %d sent fail: %v", number, err)

		if refusal, ok := errors.AsType[coded](err); ok {
			same := refusals.Add(target, refusal.code)
			if voters := m.c.voters(); voters.Decide(same) || (refusal.code != exitRefused && voters.Vouch(same)) {
				return err
			}
			failures = 0
			target = (target + 1) % m.c.n()
			if _, again := refusals.Of(target); again { // All replicas were asked, and they disagree.
				if !wait.Sleep(ctx, maxPause) {
					return context.Cause(ctx)
				}
			}
			continue
		}

		failures++
		if failures >= m.c.cfg.RetryTimesBeforeViewChange {
			m.complain(ctx)
			failures = 0
			target = (target + 1) % m.c.n()
		}

		if errors.Is(err, errNoQuorum) {
			backoff.Reset() // The attempt itself has already waited long enough.
			continue
		}
		if !backoff.Sleep(ctx) {
			return context.Cause(ctx)
		}
	}
}

var errNoQuorum = errors.New("no quorum")

// try sends the message once and waits for the replies.
func (m *messenger) try(ctx context.Context, target int, number uint64, data string, agreed <-chan word) (word, error) {
	if err := m.order(ctx, target, number, data); err != nil {
		select {
		case w := <-agreed: // Replies to an earlier attempt may have arrived.
			return w, nil
		default:
			return word{}, err
		}
	}
	select {
	case w := <-agreed:
		return w, nil
	case <-ctx.Done():
		return word{}, context.Cause(ctx)
	case <-time.After(m.c.cfg.NetworkTimeout):
		return word{}, fmt.Errorf("%w: fewer than %d matching replies arrived within %v",
			errNoQuorum, m.c.voters().WeakQuorum(), m.c.cfg.NetworkTimeout)
	}
}

// settle reports the result that f+1 replicas agree on.
func (m *messenger) settle(number uint64, w *word) error {
	failures := map[string]error{"EXPIRED": pbftclient.ErrExpired, "REJECTED": pbftclient.ErrNumberReused}
	if err := failures[w.Status]; err != nil {
		return fmt.Errorf("message %d of client %s: %w", number, m.client, err)
	}
	m.logf("message %d sent successfully", number)
	return nil
}

// These are the first and the longest delay between two attempts.
const (
	firstPause = 100 * time.Millisecond
	maxPause   = 2 * time.Second
)

// askNextNumber keeps asking until enough replicas report the client's next number.
func (m *messenger) askNextNumber(ctx context.Context) (uint64, error) {
	s, err := m.c.session(m.client)
	if err != nil {
		return 0, err
	}
	for limit := time.Second; ; limit *= 2 { // Time out periodically, to tell the user why the client is waiting.
		limited, cancel := context.WithTimeout(ctx, limit)
		next, err := s.NextNumber(limited)
		cancel()
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		if !errors.Is(err, pbftclient.ErrNotSent) {
			return next, err
		}
		m.logf("asking again: %v", err)
	}
}
