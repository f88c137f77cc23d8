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
	switch {
	case pbftv1.Subject(q.Subject) == pbftv1.Subject_SUBJECT_RECEIPT: // A result never changes, so it needs no floor.
		read.From.N = q.Batch
	case q.Index > 0:
		read.From.N = max(read.From.N, q.Batch)
	case q.Batch > 0:
		read.From.N = max(read.From.N, q.Batch-1)
	}
	read.Answer = func(_ []byte, reached bool) {
		e, known, d := b.exec.Engine, b.known.Cluster(), &backend.Draft{Err: errNotCurrent}
		if reached && b.withheld() == nil && e.Epoch() == read.From.Epoch && e.Epoch() == known.Epoch() {
			d.N, d.TimeUS, d.Anchor, d.Chain = e.LastExecuted(), e.TimeUS(), known.Anchor(), known.Chain()
			d.Err = b.fillDraft(d, q)
		}
		done(d)
	}
	b.exec.queueReads(asker, q.Caller, func(int) { read.Answer(nil, false) }, read)
}

// fillDraft adds the answer or the receipt to a draft. It runs on the executor.
func (b served) fillDraft(d *backend.Draft, q *message.FetchSignature) error {
	e, a := b.exec.Engine, &pbftv1.Answer{
		ClusterId: b.cluster[:], Epoch: d.Anchor.Epoch, Voters: uint32(len(d.Anchor.Voters)),
		VotersDigest: signedanswer.VotersDigest(d.Anchor), Subject: pbftv1.Subject(q.Subject), Nonce: q.Nonce[:], Op: q.Op,
	}
	switch a.GetSubject() {
	case pbftv1.Subject_SUBJECT_RECEIPT:
		r, result, err := e.ReceiptIn(max(q.Batch, 1), string(q.Op), q.Number) // There is no batch 0.
		if err == nil {
			d.Receipt, d.Statement = b.draftReceipt(&unsignedReceipt{receipt: r, result: result})
		}
		return err
	case pbftv1.Subject_SUBJECT_READ:
		result, ok := e.Answer(q.Op)
		if !ok { // The application may have asked for the caller.
			a.Caller = q.Caller
			result, ok = e.AnswerFor(q.Caller, q.Op)
		}
		if !ok {
			return status.Error(codes.FailedPrecondition, "the operation cannot be answered without ordering: submit it")
		}
		a.Result = bytes.Clone(result)
	case pbftv1.Subject_SUBJECT_NUMBERS:
		low, next := e.ClientInfo(string(q.Op))
		a.Result = crypto.AppendU64(crypto.AppendU64(nil, low), next)
	default:
		from, err := feed.ParsePosition(string(q.Op))
		if err != nil {
			return err
		}
		page, ok := e.Page(signedanswer.Feeds[a.GetSubject()], from.Start())
		if !ok {
			page = feed.Page{From: from.Start(), Next: from.Start()}
		}
		a.Result = signedanswer.EncodePage(page, feed.Position{Batch: q.Batch, Index: q.Index})
	}
	a.Result = b.told(a.GetResult())
	d.Answer, d.Statement = a, signedanswer.Statement(b.cluster, a)
	return nil
}

// told returns the result unchanged, unless this replica has been set up to lie.
func (b served) told(result []byte) []byte {
	var m message.Reply
	m.Result.Value = result
	b.lies.reply(&m)
	return m.Result.Value
}
