package replica

import (
	"bytes"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/gateway"
)

var errNotCurrent = errors.New("it is busy, behind, between two epochs or without a vote")

// Draft answers a question once the replica has reached its read floor, and the batches that the question names.
func (b served) Draft(asker int, question *message.FetchSignature, done func(*gateway.Draft)) {
	read := &driver.Read{Op: question.Op, WaitOnly: true}
	if floor := b.readFrom.Load(); floor != nil {
		read.From = *floor
	}

	subject := pbftv1.Subject(question.Subject)
	races := subject == pbftv1.Subject_SUBJECT_READ || subject == pbftv1.Subject_SUBJECT_POSITION
	if races {
		read.From = b.notedFloors.floorFor(asker, question, read.From)
	}

	switch {
	case signedanswer.IsReceipt(subject), subject == pbftv1.Subject_SUBJECT_PROGRESS,
		subject == pbftv1.Subject_SUBJECT_GROUP, subject == pbftv1.Subject_SUBJECT_OUTCOME && question.Batch > 0:
		// These statements stay true, so they need no floor.
		read.From.N = 0
		read.At = question.Batch
	case subject == pbftv1.Subject_SUBJECT_WRITES:
		// The search may end with a batch that has not been executed yet. A malformed op is refused later.
		query, _ := signedanswer.ParseWritesQuery(question.Op)
		read.At = query.Last
	case question.Index > 0:
		// The page must end inside this batch.
		read.At = question.Batch
	case question.Batch > 0:
		// The page must end, or the read be answered, just before this batch, which need not exist yet.
		read.At = question.Batch - 1
	}

	// Listing entries takes long, so it is background work, whether the page is signed or streamed. A page with a
	// limit is an ordinary read, and must not wait for the rests that follow a copy by the same caller.
	owner := question.Caller
	copies := subject == pbftv1.Subject_SUBJECT_STATE && !signedanswer.HasLimit(subject, question.Op)
	if copies || signedanswer.Feeds[subject] != 0 {
		owner = bulkLane(owner)
	}
	b.watchForPeer(asker, question)

	read.Answer = func(_ []byte, reached bool) {
		// A read names a batch only so that the signers agree. If the writes have paused, they will agree without it.
		if !reached && races && read.At > 0 {
			now := &driver.Read{From: read.From, Op: read.Op, WaitOnly: true, Answer: read.Answer}
			read.At = 0
			b.exec.queueReads(asker, owner, func(int) { now.Answer(nil, false) }, now)
			return
		}

		// An answer names an epoch and its voters, so the floor, the state and the proofs must all be of one epoch.
		engine := b.exec.Engine
		known := b.known.Cluster()
		if !reached || b.withheld() != nil || engine.Epoch() != read.From.Epoch || engine.Epoch() != known.Epoch() {
			done(&gateway.Draft{Err: errNotCurrent})
			return
		}

		draft := &gateway.Draft{
			N: engine.LastExecuted(), TimeUS: engine.TimeUS(), Anchor: known.Anchor(), Chain: known.Chain(),
		}
		if subject == pbftv1.Subject_SUBJECT_OUTCOME {
			b.draftOutcome(asker, draft, question, done)
			return
		}
		if subject == pbftv1.Subject_SUBJECT_WRITES {
			b.draftWrites(asker, draft, question, done)
			return
		}
		draft.Err = b.fillDraft(draft, question, read)
		done(draft)
	}

	b.exec.queueReads(asker, owner, func(int) { read.Answer(nil, false) }, read)
}

// fillDraft adds the answer or the receipt to a draft. It runs on the executor.
func (b served) fillDraft(draft *gateway.Draft, question *message.FetchSignature, read *driver.Read) error {
	engine := b.exec.Engine
	switch subject := pbftv1.Subject(question.Subject); subject {
	case pbftv1.Subject_SUBJECT_RECEIPT:
		batch := max(question.Batch, 1) // There is no batch 0.
		r, result, err := engine.ReceiptIn(batch, string(question.Op), question.Number)
		if err == nil {
			draft.Receipt, draft.Statement = b.draftReceipt(&unsignedReceipt{receipt: r, result: result})
		}
		return err
	case pbftv1.Subject_SUBJECT_DATED_RECEIPT:
		return b.draftDated(draft, question)
	case pbftv1.Subject_SUBJECT_READ:
		if !engine.CanAnswer() {
			return errNotCurrent
		}

		// The answer names the caller only if the application needs to know it, so the first attempt is anonymous.
		var caller string
		result, ok := engine.Answer(question.Op)
		if !ok {
			caller = question.Caller
			result, ok = engine.AnswerFor(question.Caller, question.Op)
		}
		if !ok {
			return status.Error(codes.FailedPrecondition, "the operation cannot be answered without ordering, because it "+
				`asks for the time or a seed, writes, or is malformed: read it with "pbft submit --read", a library, or a `+
				"proxy's /read; to prove it, send it to /v1/submit with the kind REQUEST_KIND_READ")
		}
		b.setAnswer(draft, question, caller, bytes.Clone(result))
	case pbftv1.Subject_SUBJECT_NUMBERS:
		low, next := engine.ClientInfo(string(question.Op))
		b.setAnswer(draft, question, "", crypto.AppendU64(crypto.AppendU64(nil, low), next))
	case pbftv1.Subject_SUBJECT_PROGRESS:
		// Replicas differ on the next number while the client is writing, but all can confirm one that it has reached.
		if _, next := engine.ClientInfo(string(question.Op)); next < question.Number {
			return errNotCurrent
		}
		b.setAnswer(draft, question, "", crypto.AppendU64(nil, question.Number))
	case pbftv1.Subject_SUBJECT_GROUP:
		return b.draftGroup(draft, question)
	case pbftv1.Subject_SUBJECT_KEY:
		b.setAnswer(draft, question, "", engine.FindKey(question.Op))
	default:
		result, err := b.pageAnswer(engine, question, read)
		if err != nil {
			return err
		}

		caller, err := callerOfPage(engine, question)
		if err != nil {
			return err
		}
		b.setAnswer(draft, question, caller, result)
	}
	return nil
}

// setAnswer completes a draft with the result of a question. The caller is empty unless the result depends on it.
func (b served) setAnswer(d *gateway.Draft, q *message.FetchSignature, caller string, result []byte) {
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
