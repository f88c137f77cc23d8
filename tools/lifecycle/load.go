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

// thinkTime is the pause between two requests of the Go client.
const thinkTime = 100 * time.Millisecond

// The Go client has one session whose requests are numbered by the test, and one whose requests are numbered by the
// library.
const (
	numberedSession = libraryClient + "/numbered"
	plainSession    = libraryClient + "/plain"
)

// startLoader starts the Go client with the given configuration file, replacing any previous one. The load must be
// paused.
func (r *run) startLoader(ctx context.Context, m *model, file int) (err error) {
	if r.loader != nil {
		r.loader.Kill()
	}
	r.loader, err = r.cluster.StartLoader(r.program(m, "loader"), r.file(file), r.keyFiles[m.grants[libraryClient].key])
	if err == nil {
		r.watch("loader", r.loader.Process)
		context.AfterFunc(ctx, r.loader.Kill)
	}
	return err
}

// ask sends a request through the Go client. The client never gives up, so the caller needs a watchdog. Aborting the
// run kills the process, which makes this call return.
func (r *run) ask(q cluster.Operation) (string, error) {
	op, err := r.loader.Do(q)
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

// read reads and checks a client's counter through the Go client. It does nothing unless the application is "kv".
func (r *run) read(client string) error {
	if r.ledger.machine != "kv" {
		return nil
	}
	result, err := r.ask(cluster.Operation{Client: plainSession, Op: "get " + client, Read: true})
	if err != nil {
		return err
	}
	return r.ledger.checkCounter(client, result)
}

// generateLoad sends requests through the Go client whenever it can take the token from r.turn, until ctx ends.
func (r *run) generateLoad(ctx context.Context) {
	for n := 0; cluster.Sleep(ctx, thinkTime) == nil; n++ {
		select {
		case <-r.turn:
		case <-ctx.Done():
			return
		}
		session := []string{numberedSession, plainSession}[n%2]
		err := r.order(session)
		if err == nil {
			err = r.read(session)
		}
		if err != nil {
			r.abort(err)
			return
		}
		r.turn <- struct{}{}
	}
}

// pauseLoad waits for the request in flight to be answered, and keeps the load from sending another.
func (r *run) pauseLoad(ctx context.Context) error {
	if r.loadPaused {
		return nil
	}
	select {
	case <-r.turn:
		r.loadPaused = true
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(r.patience):
		return fmt.Errorf("the Go client got no answer within %v", r.patience)
	}
}

func (r *run) resumeLoad() {
	if r.loadPaused {
		r.loadPaused = false
		r.turn <- struct{}{}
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
