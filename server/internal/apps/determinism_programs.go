package apps

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Like an event, the conclusion of a deployment cannot be undone. A watcher therefore holds it back among the events,
// and only pretends to the application that it has happened.

// Conclude implements deployment.State.
func (w *watcher) Conclude(failure string) {
	active, wanted := w.Programs()
	if failure == "" {
		active = wanted
		active.Since = w.batch
	}
	w.concluded = &active

	w.outcome.events = append(w.outcome.events, event{topic: "the end of a deployment", data: failure, concludes: true})
}

// Programs implements deployment.View.
func (w *watcher) Programs() (active, wanted deployment.Program) {
	if w.concluded != nil {
		return *w.concluded, deployment.Program{}
	}
	return w.State.(deployment.View).Programs()
}

// Source implements deployment.View.
func (w *watcher) Source(digest crypto.Digest) string {
	return w.State.(deployment.View).Source(digest)
}

// Host implements deployment.Hosted.
func (w *watcher) Host() deployment.Host { return w.State.(deployment.Hosted).Host() }

// release passes on an event that has been held back.
func (e event) release(st statemachine.State) {
	if e.concludes {
		st.(deployment.State).Conclude(e.data)
		return
	}
	statemachine.Emit(st, e.topic, []byte(e.data))
}
