package pbftclient

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// SubmitProved is like [Session.Submit], but also returns the request's receipt. If the request was executed and only
// the receipt is missing, it returns the result together with an error, and [Session.Receipt] can try again. A refusal
// has a receipt too, which comes with the [*ApplicationError].
func (s *Session) SubmitProved(ctx context.Context, op []byte) (Result, *pbftv1.Receipt, error) {
	r, receipt, err := s.withReceipt(ctx, op, s.submit)
	if receipt == nil && r.N != 0 { // The lack of a receipt must not hide a refusal.
		_, failure := s.c.checked(ctx, op, r, nil)
		return r, nil, errors.Join(failure, err)
	}

	r, err = s.c.checked(ctx, op, r, err)
	return r, receipt, err
}

func (s *Session) withReceipt(
	ctx context.Context, op []byte, submit func(context.Context, []byte) (Result, error),
) (Result, *pbftv1.Receipt, error) {
	if s.c.o.Keys == nil {
		return Result{}, nil, invalid("a proof needs replicas with keys: set Options.Keys")
	}

	r, err := submit(ctx, op)
	if err != nil {
		return r, nil, err
	}

	receipt, err := s.Receipt(ctx, r.Number)
	if err != nil { // The cause is not wrapped, because it could suggest that the request was not executed.
		return r, nil, fmt.Errorf("request %d of client %q was executed, but has no receipt: %s", r.Number, s.id, err.Error())
	}
	return r, receipt, nil
}

// ReadProved is like [Session.Read], but also returns proof of the result for a third party. The proof holds an answer
// for [VerifyAnswer] or, if the read had to be ordered, a receipt for [VerifyReceipt]. It also comes with an
// [*ApplicationError].
func (s *Session) ReadProved(ctx context.Context, op []byte) (r Result, proof *pbftv1.ProveResponse, err error) {
	// The random nonce keeps a faulty replica from replaying a signed answer from before this call.
	q := &pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_READ, Op: op, Nonce: make([]byte, signedanswer.NonceSize)}
	rand.Read(q.GetNonce())
	if proof, err = s.c.relay(ctx, request.NameOf(s.id), q, nil); err == nil {
		r, err = s.c.checked(ctx, op, Result{Value: proof.GetAnswer().GetResult()}, nil)
		return r, proof, err
	}

	// Ordering also works for a value that keeps changing, and explains any refusal.
	var receipt *pbftv1.Receipt
	order := func(kind request.Kind) (Result, error) {
		return s.underReadersID(ctx, func(under *Session) (r Result, err error) {
			submit := func(ctx context.Context, op []byte) (Result, error) { return under.submitSharedRead(ctx, op, kind) }
			r, receipt, err = under.withReceipt(ctx, op, submit)
			return r, err
		})
	}
	r, err = s.c.persist(ctx, func() (Result, error) { return s.orderRead(ctx, op, order) })
	if err != nil {
		return Result{}, nil, err
	}

	r, err = s.c.checked(ctx, op, r, nil)
	return r, &pbftv1.ProveResponse{Receipt: receipt}, err
}

// VerifyAnswer checks a signed answer without contacting the cluster, and returns its valid signatures, sorted by
// replica. It uses the configuration as [VerifyReceipt] does. The result was true at one of the batches that those
// signatures name. To know that it is current, the caller must have chosen the nonce. It must also check that the
// subject, the operation and any caller's name are the ones that it expects.
//
// Unlike a receipt, an answer is valid only if the configuration and the answer's chain lead to exactly the voters of
// its epoch. So a configuration from after a later change of voters does not verify it.
//
// VerifyAnswer refuses a dated receipt, whose signatures carry other times. Use "pbft verify" for those.
func VerifyAnswer(cfg *config.Config, x *pbftv1.Answer) ([]*pbftv1.AnswerSignature, error) {
	if x.GetSubject() == pbftv1.Subject_SUBJECT_DATED_RECEIPT {
		return nil, errDatedReceipt
	}

	anchor, _, err := membership.AnchorFor(cfg, x)
	if err != nil {
		return nil, err
	}
	return signedanswer.VerifySaved(anchor, x)
}
