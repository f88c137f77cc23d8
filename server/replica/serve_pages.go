package replica

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// pageAnswer returns the result of a question about a feed, a position or the state. It runs on the executor, once the
// replica has reached both the floor and the batch of read.
func (b served) pageAnswer(e *execution.Engine, q *message.FetchSignature, read *driver.Read) ([]byte, error) {
	switch subject := pbftv1.Subject(q.Subject); {
	case subject == pbftv1.Subject_SUBJECT_STATE:
		return b.statePage(e, q.Op, read.At)
	case subject != pbftv1.Subject_SUBJECT_POSITION:
		return b.feedPage(e, q)
	case len(q.Op) > 0:
		cursor, err := feed.ParseCursor(string(q.Op))
		if reused := cursor.Reused(e.LastRollback()); reused != nil {
			return signedanswer.EncodeReused(reused), nil
		}
		return signedanswer.EncodeStanding(cursor, b.seals.Locate(e, cursor)), err
	case read.At > 0 && read.At >= read.From.N:
		// Any batch from the floor on follows all writes that have been answered, and the signers agree on this one.
		return signedanswer.EncodeNow(b.seals.CursorAfter(e, read.At)), nil
	default:
		return signedanswer.EncodeNow(b.seals.CursorAfter(e, e.LastExecuted())), nil
	}
}

func (b served) feedPage(e *execution.Engine, question *message.FetchSignature) ([]byte, error) {
	subject := pbftv1.Subject(question.Subject)
	kind := signedanswer.Feeds[subject]
	q, err := signedanswer.ParsePageQuery(subject, question.Op)
	if err == nil && kind == feed.Changes {
		err = cannotMirror(e.CheckMirror(q.Prefix))
	}
	if err != nil {
		return nil, err
	}

	if reused := q.From.Reused(e.LastRollback()); reused != nil {
		return signedanswer.EncodeReused(reused), nil
	}

	// A page is cut only between batches, for the reason that signedanswer.EncodePage gives.
	from := q.From.Position
	wanted := nameOfPage(question.Caller, feed.Selection{Kind: kind, Prefix: q.Prefix}, from)
	var page feed.Page
	var ok bool
	if question.Index == 0 && from.Batch < question.Batch {
		page, ok = b.exec.longPage(wanted, question.Batch-1)
	} else {
		page, ok = b.exec.plainPage(wanted, e.LastExecuted())
	}
	if !ok {
		page = feed.Page{From: from, Next: from}
	}
	if !q.Stamped {
		return signedanswer.EncodePage(page, page.Next), nil
	}

	// The signers may differ on what a seal has changed, but a mirror starts afresh in any case.
	if kind == feed.Changes && page.Gap && b.seals.Precedes(e, from.Batch) {
		return signedanswer.EncodeStamped(feed.SealedAt(from, feed.EraOf(b.cluster, b.seals.Epoch))), nil
	}

	switch standing := b.seals.Locate(e, q.From); {
	case standing == feed.Foreign:
		return signedanswer.EncodeStanding(q.From, standing), nil
	case standing == feed.Trimmed && !page.Gap:
		page = feed.GapAt(from)
	case kind == feed.Changes && page.Gap: // Each signer lacks other changes, and a mirror ignores where they resume.
		page = feed.GapAt(from)
	}
	return signedanswer.EncodeStamped(page), nil
}

// callerOfPage returns the caller that an answer must name, or "" if it holds for everybody. A caller that may not see
// the changes gets a gap in its own name, or a faulty replica could have that gap signed, and pass it to any client.
func callerOfPage(e *execution.Engine, q *message.FetchSignature) (string, error) {
	if pbftv1.Subject(q.Subject) != pbftv1.Subject_SUBJECT_CHANGES {
		return "", nil
	}

	query, _ := signedanswer.ParsePageQuery(pbftv1.Subject_SUBJECT_CHANGES, q.Op) // feedPage has checked it.
	switch {
	case query.From.Batch >= e.FirstVisibleChange(request.NameOf(q.Caller)):
		return "", nil
	case q.Caller == "": // Only a faulty replica asks this, and every client would accept the answer.
		return "", status.Error(codes.PermissionDenied, "a question about changes must name its caller")
	}
	return q.Caller, nil
}

// statePage returns a page of the state after batch n.
func (b served) statePage(e *execution.Engine, op []byte, n uint64) ([]byte, error) {
	q, err := signedanswer.ParseStateQuery(op)
	if err != nil {
		return nil, err
	}

	// A copy is useless without the changes that follow it, but a get or a page needs none.
	check := (*execution.Engine).CheckMirror
	if q.Limit > 0 {
		check = (*execution.Engine).CheckIndex
	}
	if err := check(e, q.Prefix); err != nil {
		return nil, cannotMirror(err)
	}

	if b.seals.Locate(e, q.After) != feed.Within {
		return signedanswer.EncodeNoState(), nil
	}
	entries, known := e.EntriesAt(n, q.Prefix, q.Start)
	if !known || n < q.After.Seen() {
		return nil, errNotCurrent
	}

	result, err := signedanswer.EncodeState(&q, b.seals.CursorAfter(e, n), entries)
	return result, cannotMirror(err)
}

// cannotMirror turns a reason why asking again will not help into a gRPC status, unless it is nil.
func cannotMirror(reason error) error {
	if reason == nil {
		return nil
	}
	return status.Error(codes.FailedPrecondition, reason.Error())
}
