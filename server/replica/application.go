package replica

import (
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/execution/orderedread"
	"github.com/pbft-go/pbft/server/statemachine"
)

// CheckStateMachine returns an error unless name is one of the built-in applications. A program that sets
// Options.StateMachine does not need to call it.
func CheckStateMachine(name string) error {
	_, err := apps.Builtin.Find(name)
	return err
}

// host wraps the application for the executor, and times each batch that it applies.
func (r *Replica) host(sm statemachine.StateMachine) apps.Host {
	return apps.NewHost(sm, r.applying.run)
}

// failedRead is the result of a read in which the application panicked. It is the same at all
// replicas, so that a client accepts it. If the read were refused instead, the client would have it
// ordered, and the same fault in Apply would stop every replica.
const failedRead = phrase.FailedRead

// guardedReader wraps an application so that a panic in a read does not stop the replica.
type guardedReader struct {
	hosted
	log    *slog.Logger
	logged time.Time
}

// hosted is an application with all its optional methods.
type hosted interface {
	statemachine.StateMachine
	statemachine.Restorer
	statemachine.PastReader
	statemachine.Versioned
	statemachine.Ordered
	orderedread.Wrapper

	// CurrentApp lets the engine find the application's statemachine.SpaceMeter.
	CurrentApp() statemachine.StateMachine
	// RunsKV lets the engine derive the changes of the state, instead of storing them.
	RunsKV() bool
	// RunsLog lets the engine refuse spaces that would protect nothing.
	RunsLog() bool
}

// Read implements statemachine.Reader.
func (g *guardedReader) Read(op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	defer func() {
		if g.report(recover()) {
			result = append(b, failedRead...)
			ok = true
		}
	}()
	return g.hosted.Read(op, st, b)
}

// ReadAt implements statemachine.PastReader.
func (g *guardedReader) ReadAt(n uint64, op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	defer func() {
		if g.report(recover()) {
			result = append(b, failedRead...)
			ok = true
		}
	}()
	return g.hosted.ReadAt(n, op, st, b)
}

// report logs the value with which a read has panicked. It returns false if there was no panic.
func (g *guardedReader) report(panicked any) bool {
	if panicked == nil {
		return false
	}

	// A client can repeat the read at will, and must not be able to fill the log with stack traces.
	if now := time.Now(); now.Sub(g.logged) >= logInterval {
		g.logged = now
		g.log.Error("the application panicked in a read", "panic", fmt.Sprint(panicked), "stack", string(debug.Stack()))
	}
	return true
}
