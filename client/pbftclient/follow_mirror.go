package pbftclient

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"math"

	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A MirrorKind says what to do with a [MirrorItem].
type MirrorKind int

// These are the kinds of items.
const (
	// MirrorReset says to empty the copy and to forget its mark. Every fresh copy begins with it.
	MirrorReset = MirrorKind(mirror.Reset)
	// MirrorPut says to store Value under Key.
	MirrorPut = MirrorKind(mirror.Put)
	// MirrorDelete says to remove Key, if the copy has it.
	MirrorDelete = MirrorKind(mirror.Delete)
	// MirrorSynced says that the copy now equals the state after Batch. Store Mark together with the copy.
	MirrorSynced = MirrorKind(mirror.Synced)
)

// A MirrorItem is one step in keeping a copy of the state. Its slices are parts of a larger buffer that may be shared:
// do not modify them, and copy what you keep for long.
type MirrorItem struct {
	Kind       MirrorKind
	Key, Value []byte
	Batch      uint64
	Mark       string
	// Reason says why the copy is reset: "new", "other_cluster", "other_prefix", "other_history" or "trimmed".
	Reason string
}

// Mirror returns an iterator that keeps a copy of the entries whose keys begin with prefix. It yields the current
// entries, and then waits for every put and delete. If the client has a key, it needs [RightBackup], or for the
// application kv, [RightQuery].
//
// The copy is exact at each [MirrorSynced], and only there, so apply the items between two of them in one transaction.
// The first one includes every write that was answered before the iteration began. Pass the mark of the last one to
// continue that copy, or "" if there is none. If the copy cannot be continued, because the history has been trimmed,
// the cluster has been sealed, or the mark is that of another cluster or prefix, the iterator yields [MirrorReset] and
// starts afresh.
//
// While only other keys change, a [MirrorSynced] for the latest batch arrives about once a second. To wait until the
// copy reflects a write, wait for one whose Batch is at least that write's [Result.N].
//
// f+1 replicas confirm every entry and change, and that none is missing, unless Options.Keys is nil. The iterator
// continues through restarts, view changes and changes of the members, and the caller may be arbitrarily slow. An error
// ends it: the context's error, [ErrClosed], [ErrOutdatedConfig], or a [*RefusedError], as for an application that has
// no index of these keys.
func (c *Client) Mirror(ctx context.Context, prefix, mark string) iter.Seq2[MirrorItem, error] {
	return func(yield func(MirrorItem, error) bool) {
		wanted, err := mirror.NewRequest(prefix, mark)
		if err != nil {
			yield(MirrorItem{}, invalid("%v", err))
			return
		}

		errStopped := errors.New("the caller stopped iterating")
		err = mirror.Run(ctx, feedSource{c}, wanted, func(items []mirror.Item) error {
			for _, x := range items {
				item := MirrorItem{
					Kind: MirrorKind(x.Kind), Key: x.Key, Value: x.Value, Batch: x.Batch, Mark: x.Mark, Reason: x.Reason,
				}
				if !yield(item, nil) {
					return errStopped
				}
			}
			return nil
		})
		if !errors.Is(err, errStopped) {
			yield(MirrorItem{}, err)
		}
	}
}

// Changes implements mirror.Source.
func (s feedSource) Changes(ctx context.Context, wanted feed.Selection, from feed.Cursor) iter.Seq2[feed.Page, error] {
	return s.c.feeds.Select(ctx, wanted, from)
}

// Locate implements feed.Source.
func (s feedSource) Locate(ctx context.Context, c feed.Cursor) (feed.Standing, error) {
	return mirror.Locate(ctx, s, c)
}

// newQuestion returns a question of a client that has confirmed the members itself, and so needs no proofs of them.
func newQuestion(subject pbftv1.Subject, op []byte) *pbftv1.ProveRequest {
	q := &pbftv1.ProveRequest{
		Subject: subject, Op: op, Nonce: make([]byte, signedanswer.NonceSize), ProofsAfter: math.MaxUint64,
	}
	rand.Read(q.GetNonce())
	return q
}

// Prove implements feed.Prover.
func (s feedSource) Prove(ctx context.Context, wanted feed.Selection, from feed.Cursor) (feed.Page, error) {
	s.hold()
	defer s.release()

	subject := pbftv1.Subject_SUBJECT_CHANGES
	if wanted.Kind == feed.Events {
		subject = pbftv1.Subject_SUBJECT_EVENTS
	}
	q := newQuestion(subject, signedanswer.PageOp(from, wanted.Prefix))
	q.Number = wanted.Awaited

	proof, err := s.c.relay(ctx, request.NameOf(s.c.ID()), q, nil)
	if err != nil {
		return feed.Page{}, err
	}
	return signedanswer.DecodePage(proof.GetAnswer().GetResult(), from)
}

// Ask implements mirror.Source. It keeps trying until the replicas answer or refuse.
func (s feedSource) Ask(ctx context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.Answer, error) {
	c := s.c
	for pauses := mirror.Pauses(); ; {
		if _, err := s.Members(ctx); err != nil {
			return nil, err
		}

		proof, err := c.relay(ctx, request.NameOf(c.ID()), newQuestion(subject, op), nil)

		message := status.Convert(err).Message()
		switch {
		case err == nil:
			return proof.GetAnswer(), nil
		case c.ctx.Err() != nil:
			return nil, ErrClosed
		case clusterview.Denied(err):
			return nil, &RefusedError{Reason: "UNAUTHENTICATED", Message: message}
		case !mirror.MayPass(err):
			return nil, invalid("%s", message)
		}

		if !pauses.Sleep(ctx) {
			return nil, fmt.Errorf("%w: %s", ctx.Err(), message)
		}
	}
}
