package replica

import (
	"bytes"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/replica/backend"
	"github.com/pbft-go/pbft/server/driver"
	"github.com/pbft-go/pbft/server/message"
)

var _ backend.Drafter = served{}

var errNotCurrent = errors.New("it is busy, behind, between two epochs or without a vote")

// Draft answers a question once the replica has reached its read floor, and the batches that the question names.
func (b served) Draft(asker int, q *message.FetchSignature, done func(*backend.Draft)) {
	read := &driver.Read{Op: q.Op, WaitOnly: true}
	if floor := b.readFrom.Load(); floor != nil {
		read.From = *floor
	}
	subject := pbftv1.Subject(q.Subject)
	switch {
	case subject == pbftv1.Subject_SUBJECT_RECEIPT, subject == pbftv1.Subject_SUBJECT_PROGRESS,
		subject == pbftv1.Subject_SUBJECT_OUTCOME && q.Batch > 0:
		read.From.N = q.Batch // These statements stay true, so they need no floor.
	case q.Index > 0:
		read.From.N = max(read.From.N, q.Batch)
	case q.Batch > 0:
		read.From.N = max(read.From.N, q.Batch-1)
	}
	read.Answer = func(_ []byte, reached bool) {
		e, known := b.exec.Engine, b.known.Cluster()
		if !reached || b.withheld() != nil || e.Epoch() != read.From.Epoch || e.Epoch() != known.Epoch() {
			done(&backend.Draft{Err: errNotCurrent})
			return
		}
		d := &backend.Draft{N: e.LastExecuted(), TimeUS: e.TimeUS(), Anchor: known.Anchor(), Chain: known.Chain()}
		if subject == pbftv1.Subject_SUBJECT_OUTCOME {
			b.draftOutcome(asker, d, q, done)
			return
		}
		d.Err = b.fillDraft(d, q)
		done(d)
	}
	b.exec.queueReads(asker, q.Caller, func(int) { read.Answer(nil, false) }, read)
}

// fillDraft adds the answer or the receipt to a draft. It runs on the executor.
func (b served) fillDraft(d *backend.Draft, q *message.FetchSignature) error {
	switch e, subject := b.exec.Engine, pbftv1.Subject(q.Subject); subject {
	case pbftv1.Subject_SUBJECT_RECEIPT:
		r, result, err := e.ReceiptIn(max(q.Batch, 1), string(q.Op), q.Number) // There is no batch 0.
		if err == nil {
			d.Receipt, d.Statement = b.draftReceipt(&unsignedReceipt{receipt: r, result: result})
		}
		return err
	case pbftv1.Subject_SUBJECT_READ:
		var caller string
		result, ok := e.Answer(q.Op)
		if !ok { // The application may have asked for the caller.
			caller = q.Caller
			result, ok = e.AnswerFor(q.Caller, q.Op)
		}
		if !ok {
			return status.Error(codes.FailedPrecondition, "the operation cannot be answered without ordering: submit it")
		}
		b.setAnswer(d, q, caller, bytes.Clone(result))
	case pbftv1.Subject_SUBJECT_NUMBERS:
		low, next := e.ClientInfo(string(q.Op))
		b.setAnswer(d, q, "", crypto.AppendU64(crypto.AppendU64(nil, low), next))
	case pbftv1.Subject_SUBJECT_PROGRESS:
		if _, next := e.ClientInfo(string(q.Op)); next < q.Number {
			return errNotCurrent
		}
		b.setAnswer(d, q, "", crypto.AppendU64(nil, q.Number))
	default:
		from, err := feed.ParsePosition(string(q.Op))
		if err != nil {
			return err
		}
		page, ok := e.Page(signedanswer.Feeds[subject], from.Start())
		if !ok {
			page = feed.Page{From: from.Start(), Next: from.Start()}
		}
		b.setAnswer(d, q, "", signedanswer.EncodePage(page, feed.Position{Batch: q.Batch, Index: q.Index}))
	}
	return nil
}

// setAnswer completes a draft with the result of a question. The caller is empty unless the result depends on it.
func (b served) setAnswer(d *backend.Draft, q *message.FetchSignature, caller string, result []byte) {
	d.Answer = &pbftv1.Answer{
		ClusterId: b.cluster[:], Epoch: d.Anchor.Epoch, Voters: uint32(len(d.Anchor.Voters)),
		VotersDigest: signedanswer.VotersDigest(d.Anchor), Subject: pbftv1.Subject(q.Subject), Nonce: q.Nonce[:], Op: q.Op,
		Caller: caller, Result: b.told(result),
	}
	d.Statement = signedanswer.Statement(b.cluster, d.Answer)
}

// told returns the result unchanged, unless this replica has been set up to lie.
func (b served) told(result []byte) []byte {
	var m message.Reply
	m.Result.Value = result
	b.lies.reply(&m)
	return m.Result.Value
}
