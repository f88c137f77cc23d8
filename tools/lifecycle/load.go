//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// thinkTime is a worker's pause after its first round in a step. The pauses then grow, so that a step which takes long
// on a busy machine does not make the machine busier still.
const thinkTime = 500 * time.Millisecond

// The Go client has one session whose requests are numbered by the test, and one whose requests are numbered by the
// library.
const (
	numberedSession = libraryClient + "/numbered"
	plainSession    = libraryClient + "/plain"
)

// ask sends a request through the Go client. The client never gives up, so the caller needs a watchdog. Aborting the
// run kills the process, which makes this call return.
func (r *run) ask(q cluster.Operation) (string, error) {
	op, err := r.goClient.current.Load().Do(q)
	if err == nil && (!op.Known || op.Gone) {
		reason := cmp.Or(op.Error, "the result is no longer kept")
		err = fmt.Errorf("the Go client failed request %d of %s, %q: %s", q.Number, q.Client, q.Op, reason)
	}
	return op.Result, err
}

// order sends the next request of a session of the Go client, and checks its result.
func (r *run) order(session string) error {
	q := r.ledger.begin(session)
	if session == plainSession {
		q.Number = 0
	}
	result, err := r.ask(q.Operation)
	if err != nil {
		return err
	}
	return r.ledger.finish(q, result)
}

// watchdog returns a timer that fails the run unless it is stopped in time.
func (r *run) watchdog() *time.Timer {
	return time.AfterFunc(r.patience, func() { r.abort(fmt.Errorf("the Go client got no answer within %v", r.patience)) })
}

// orderNow sends one request through the Go client, and returns as soon as it is answered. The load must be paused.
func (r *run) orderNow() error {
	defer r.watchdog().Stop()
	return r.order(numberedSession)
}

// read reads and checks a client's counter through the Go client. It does nothing if the application is "log".
func (r *run) read(client string) error {
	if !r.ledger.hasState() {
		return nil
	}
	result, err := r.ask(cluster.Operation{Client: plainSession, Op: "get " + client, Read: true})
	if err != nil {
		return err
	}
	return r.ledger.checkCounter(client, result)
}

// A worker repeats a round of requests in the background, unless it is paused.
type worker struct {
	name   string
	turn   chan struct{} // turn holds a token between two rounds, unless the worker is paused.
	paused bool          // paused is true while the driving goroutine has the token.
	rounds int           // rounds counts the rounds since the last pause. It belongs to whoever has the token.
}

// startWorker returns a worker that is paused. An error in a round fails the run.
func (r *run) startWorker(ctx context.Context, name string, round func() error) *worker {
	w := &worker{name: name, turn: make(chan struct{}, 1), paused: true}
	r.background.Go(func() {
		for {
			select {
			case <-w.turn:
			case <-ctx.Done():
				return
			}

			if err := round(); err != nil {
				r.abort(err)
				return
			}
			w.rounds++
			pause := time.Duration(w.rounds) * thinkTime
			w.turn <- struct{}{}
			_ = cluster.Sleep(ctx, pause) // The next round notices that ctx has ended.
		}
	})
	return w
}

// orderByNumber is one round of the load that uses no idempotency keys, and so works under every version of the rules.
func (r *run) orderByNumber() error {
	for _, session := range []string{numberedSession, plainSession} {
		if err := r.order(session); err != nil {
			return err
		}
		if err := r.read(session); err != nil {
			return err
		}
	}
	return nil
}

// pauseLoad waits for the requests in flight to be answered, and keeps the load from sending others.
func (r *run) pauseLoad(ctx context.Context) error {
	for _, w := range append([]*worker{r.numbered}, r.writers...) {
		if w.paused {
			continue
		}

		select {
		case <-w.turn:
			w.paused = true
			w.rounds = 0
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(r.patience):
			return fmt.Errorf("%s got no answer within %v", w.name, r.patience)
		}
	}
	return nil
}

// resumeLoad resumes the load, unless the step is idle. While the whole cluster is stopped, only the keyed writers go
// on, because the others could not repeat a request in a restored cluster.
func (r *run) resumeLoad(s *step) {
	if s.load == idle {
		return
	}

	workers := r.writers
	if !s.kind.offline {
		workers = append([]*worker{r.numbered}, workers...)
	}
	for _, w := range workers {
		if w.paused {
			w.paused = false
			w.turn <- struct{}{}
		}
	}
}

// submitLine returns the command that sends a request with the key of its client.
func (r *run) submitLine(m *model, file int, q *request) []string {
	name, _, _ := strings.Cut(q.Client, "/")
	return []string{
		r.program(m, "pbft"), "-c", r.file(file), "--key", r.keyFiles[m.grants[name].key],
		"submit", "--client", q.Client, "--number", fmt.Sprint(q.Number), "--timeout", r.patience.String(), q.Op,
	}
}

// startSubmit sends the next request of a client with "pbft submit" in the background. The
// function that it returns waits for the result to be checked.
func (r *run) startSubmit(ctx context.Context, m *model, file int, client string) (wait func() error) {
	q := r.ledger.begin(client)
	line := r.submitLine(m, file, q)
	done := make(chan error, 1)
	r.background.Go(func() {
		result, err := r.insist(ctx, line...)
		if err == nil {
			err = r.ledger.finish(q, result)
		}
		done <- err
	})
	return func() error { return <-done }
}

func (r *run) submit(ctx context.Context, m *model, file int, client string) error {
	return r.startSubmit(ctx, m, file, client)()
}

// checkRequests checks that the cluster still has every answered request exactly once, and that it
// still gives the same answers. The load must be paused.
func (r *run) checkRequests(ctx context.Context, s *step) error {
	for _, q := range r.ledger.sample(commandClient, 1) {
		result, err := r.insist(ctx, r.submitLine(s.after, s.checkFile, q)...)
		if err != nil {
			return err
		}
		if err := checkRepeat(q, result); err != nil {
			return err
		}
	}

	if strings.Contains(s.after.grants[s.client].rights, "submit") {
		if err := r.submit(ctx, s.after, s.checkFile, s.client); err != nil {
			return err
		}
	}

	defer r.watchdog().Stop()
	for _, q := range r.ledger.sample(numberedSession, 8) {
		result, err := r.ask(q.Operation)
		if err != nil {
			return err
		}
		if err := checkRepeat(q, result); err != nil {
			return err
		}
	}

	for _, client := range append([]string{numberedSession, plainSession, commandClient}, guests...) {
		if err := r.read(client); err != nil {
			return err
		}
	}
	return r.order(numberedSession)
}
