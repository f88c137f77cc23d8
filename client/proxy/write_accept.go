package proxy

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file serves a write without a key whose caller wants the result posted to a URL, and does not wait for it.

// expectsReply reports whether a write can be expected to cause a reply. That is no verdict on it: if there is any
// doubt, the caller simply waits for the outcome, as if it had named no URL.
func (w *write) expectsReply(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, prospectsTime)
	defer cancel()

	id := cmp.Or(w.InCluster, w.d.o.Name)
	found, err := private.Of(w.d.key.Client()).Survey(ctx, id)
	needsID := found.Next == 0 && id != request.OwnerOf(id) && !w.Unnamed
	switch {
	case err != nil: // Replicas that are slow to answer may still execute it.
		return !errors.As(err, new(*pbftclient.RefusedError))
	case found.ReadOnly, needsID && found.SpareIDs == 0:
		return false
	case w.Unnamed, w.GetNumber() >= found.Next:
		return true
	}

	var used pbftclient.Outcome
	err = w.d.askSession(ctx, w.GetClient(), func(s *pbftclient.Session) (err error) {
		used, err = s.Outcome(ctx, w.GetNumber())
		return err
	})
	isRetry := used.Session == request.SignedSession(w.d.o.Config.ClusterID, w.GetSession(), w.GetOp())
	return err == nil && !used.Lost && (!used.Executed || isRetry)
}

// accept returns once the write has its id, and has it executed in the background.
func (w *write) accept(call context.Context, deadline time.Time) error {
	waiting, cancel := context.WithDeadline(call, deadline)
	defer cancel()

	release, err := w.admit(waiting)
	if err != nil {
		return err
	}

	// The goroutine has a copy, because the caller's response fills in the identity.
	background := *w
	background.Write = new(*w.Write)
	background.SubmitRequest = proto.CloneOf(w.SubmitRequest)

	ctx, end := context.WithTimeout(w.life(), acceptedTime)
	announced := make(chan pbftclient.RequestID, 1)
	failed := make(chan error, 1)
	if !w.Unnamed {
		announced <- w.id()
	}

	w.d.accepted.Add(1)
	w.d.running.Go(func() {
		defer w.d.accepted.Add(-1)
		defer release()
		defer end()

		r, err := background.send(ctx, func(id pbftclient.RequestID) { announced <- id })
		if err == nil {
			background.executed(r)
		} else {
			failed <- background.explain(ctx, r, err)
		}
	})

	id, err := awaitID(waiting, announced, failed, end)
	if err == nil {
		w.identify(id)
		w.call.NoteWrite(door.Write{Client: id.Client, Number: id.Number})
	}
	return err
}

// awaitID returns the id of a write, or else why it was not sent. If ctx ends first, it calls end to give the write up.
func awaitID(
	ctx context.Context, announced <-chan pbftclient.RequestID, failed <-chan error, end func(),
) (pbftclient.RequestID, error) {
	select {
	case id := <-announced:
		return id, nil
	case <-ctx.Done():
		end()
		return awaitID(context.WithoutCancel(ctx), announced, failed, end)
	case err := <-failed:
		// Once a write has an id, it may have been sent, and its caller must learn that id whatever has followed.
		if len(announced) > 0 {
			return <-announced, nil
		}
		return pbftclient.RequestID{}, err
	}
}
