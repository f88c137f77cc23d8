package proxy

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"net/http"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file serves the reads and the look-ups.

// Query implements api.Backend.
func (d *proxy) Query(ctx context.Context, op []byte) ([]byte, error) {
	d.awaitReplicas(ctx)
	if err := d.Accepts(); api.RefusesKind(err, request.KindRead) {
		return nil, api.NotReady(err)
	}
	if err := d.port.CheckEncoding("op", &request.Request{Kind: request.KindRead, Op: op}); err != nil {
		return nil, err
	}

	var r pbftclient.Result
	var mayHaveWritten bool
	err := d.ask(ctx, func(client *pbftclient.Client) (err error) {
		r, err = client.Read(ctx, op)
		mayHaveWritten = r.Gone || errors.Is(err, pbftclient.ErrOutcomeUnknown) || errors.Is(err, pbftclient.ErrExpired)
		return err
	})

	switch {
	case mayHaveWritten && !d.port.HostsKV(): // The writes of kv never get this far.
		return nil, api.ErrSubmitted
	case mayHaveWritten:
		return nil, unavailable("the read had to be ordered, and has no result: repeat the read")
	case errors.Is(err, pbftclient.ErrNotARead):
		return nil, api.ErrNotARead
	case err != nil:
		return nil, api.Unavailable(ctx, explain(err))
	}
	return r.Value, nil
}

// KnownToWrite implements api.Backend.
func (d *proxy) KnownToWrite(ctx context.Context, op []byte) bool {
	answer, ok, _ := d.key.Client().TryRead(ctx, request.AskIfWrites(op))
	return ok && request.SaysWrites(answer.Value)
}

// Window implements api.Backend.
func (d *proxy) Window(ctx context.Context, client string) (low, next uint64, err error) {
	err = d.askSession(ctx, client, func(s *pbftclient.Session) (err error) {
		next, err = s.NextNumber(ctx)
		return err
	})
	return next - min(next, uint64(d.o.Config.ClientWindow)), next, explain(err)
}

// GetClientInfo returns a client's window, as a quorum sees it.
func (d *proxy) GetClientInfo(
	ctx context.Context, in *pbftv1.GetClientInfoRequest,
) (*pbftv1.GetClientInfoResponse, error) {
	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.GetClientInfoResponse, error) {
		low, next, err := d.Window(ctx, in.GetClient())
		last := private.Of(d.key.Client()).RecentBatch()
		return &pbftv1.GetClientInfoResponse{Client: in.GetClient(), Low: low, Next: next, LastExecuted: last}, err
	})
}

// GetOutcome says what has become of a request.
func (d *proxy) GetOutcome(ctx context.Context, in *pbftv1.GetOutcomeRequest) (*pbftv1.GetOutcomeResponse, error) {
	if err := api.CheckNumber("number", in.GetNumber()); err != nil {
		return nil, err
	}

	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.GetOutcomeResponse, error) {
		var v api.Verdict
		err := d.askSession(ctx, in.GetClient(), func(s *pbftclient.Session) (err error) {
			v, err = verdictOn(ctx, s, in)
			return err
		})
		if err == nil && v.Result.Status == request.StatusNotExecuted {
			err = d.checkCallersForm(ctx, in.GetClient(), in.GetNumber())
		}
		return d.port.AnswerOutcome(in, v), explain(err)
	})
}

// verdictOn finds out what has become of a number, and whether the request that has used it is the one in question.
func verdictOn(ctx context.Context, s *pbftclient.Session, in *pbftv1.GetOutcomeRequest) (api.Verdict, error) {
	id := pbftclient.RequestID{Client: s.ID(), Number: in.GetNumber()}
	if in.GetSession() != 0 { // Without a session, an earlier caller may have sent the same request at any time.
		id.Since = in.GetSince()
	}

	used, err := s.OutcomeOf(ctx, id)
	id.Session = in.GetSession()
	switch {
	case !used.Executed:
	case in.Op != nil:
		err = private.Of(s).CheckSame(ctx, privateapi.RequestID(id), in.GetOp())
	case !request.SessionBelongs(used.Session, id.Session):
		err = pbftclient.ErrNumberReused
	}

	v := api.Verdict{Session: used.Session, Result: request.Result{N: used.N, Number: id.Number}, Closed: used.Lost}
	switch r := &v.Result; {
	case errors.Is(err, pbftclient.ErrExpired):
		r.Status = request.StatusExpired
	case errors.Is(err, pbftclient.ErrNumberReused):
		r.Status = request.StatusRejected
	case err != nil:
		return v, err
	case !used.Executed:
		r.Status = request.StatusNotExecuted
	default:
		*r = request.Result{
			N: used.N, Number: id.Number, Status: request.StatusOK, Value: used.Value,
			Tombstone: used.Gone, Digest: used.Digest, Size: used.Size,
		}
	}
	return v, nil
}

// mayBeUsed reports whether a request may have been executed under a number of a caller's client id.
func (d *proxy) mayBeUsed(ctx context.Context, client string, number uint64) (bool, error) {
	var used pbftclient.Outcome
	err := d.askSession(ctx, client, func(s *pbftclient.Session) (err error) {
		used, err = s.Outcome(ctx, number)
		return err
	})
	if errors.Is(err, pbftclient.ErrExpired) {
		return true, nil
	}
	return used.Executed, err
}

// checkCallersForm precedes the answer that a request has not been executed. The proxy adds its name to its callers'
// ids, so it finds nothing under one that was copied from a receipt or the access log, and has the name already.
func (d *proxy) checkCallersForm(ctx context.Context, client string, number uint64) error {
	other := d.asCaller(client)
	if d.inCluster(other) == d.inCluster(client) || request.CheckClient(other) != nil {
		return nil
	}

	if used, err := d.mayBeUsed(ctx, other, number); !used {
		return err
	}
	return api.Invalid("client", "%v", request.OtherForm(client, other, number))
}

// isStream reports whether a request may be for a feed.
func isStream(r *http.Request) bool { return r.Method == http.MethodGet }

// Resume passes on the pages of a feed that f+1 replicas have confirmed, until send fails or ctx ends.
//
// The entries keep the cluster's client ids. If the proxy's name were stripped, its client "web/alice" would be
// indistinguishable from the holder of the name "alice".
func (d *proxy) Resume(ctx context.Context, s feed.Selection, from feed.Cursor, send func(*feed.Page) error) error {
	// The follower's own errors say nothing about the key.
	var unsent error
	err := d.ask(ctx, func(client *pbftclient.Client) error {
		pages := heads(ctx, client, from)
		if s.Kind != feed.Heads {
			pages = private.Of(client).Feeds().Select(ctx, s, from)
		}

		for page, err := range pages {
			if err != nil {
				return err
			}
			if unsent = send(&page); unsent != nil {
				break
			}
		}
		return nil
	})
	return cmp.Or(unsent, explain(err))
}

// heads yields an empty page whenever the cluster has executed further batches.
func heads(ctx context.Context, client *pbftclient.Client, cursor feed.Cursor) iter.Seq2[feed.Page, error] {
	return func(yield func(feed.Page, error) bool) {
		if _, err := private.Of(client).Feeds().Locate(ctx, cursor); err != nil {
			yield(feed.Page{}, err)
			return
		}

		for from := cursor.Position; ; {
			head, err := client.AwaitBatch(ctx, from.Batch)
			page := feed.Page{From: from, Next: feed.Position{Batch: head + 1}}
			if !yield(page, err) || err != nil {
				return
			}
			from = page.Next
		}
	}
}
