package gateway

import (
	"context"
	"crypto/rand"
	"errors"
	"math"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/wire"
)

// Read answers a read-only operation.
func (a api) Read(ctx context.Context, in *pbftv1.ReadRequest) (*pbftv1.ReadResponse, error) {
	out, err := a.checkAndRead(ctx, "op", in)
	if err == nil && !in.GetProve() && a.refuses(in.GetOp(), out.GetResult()) {
		return nil, a.errRefusedRead(in.GetOp(), out.GetResult(), out)
	}
	return out, err
}

// ReadText is like Read, for an operation and a result in text.
func (a api) ReadText(ctx context.Context, in *pbftv1.ReadTextRequest) (*pbftv1.ReadTextResponse, error) {
	if in.Data == nil {
		return nil, errNoData
	}
	op := []byte(in.GetData())
	answer, err := a.checkAndRead(ctx, "data", &pbftv1.ReadRequest{Op: op})
	if err != nil {
		return nil, err
	}

	out := &pbftv1.ReadTextResponse{Status: request.StatusOK.String(), Warning: answer.Warning}
	out.Result, out.ResultBase64 = textOrBase64(answer.GetResult())
	if a.refuses(op, answer.GetResult()) {
		return nil, a.errRefusedRead(op, answer.GetResult(), out)
	}
	return out, nil
}

// checkAndRead answers a read whose caller has put the operation into the given field.
func (a api) checkAndRead(ctx context.Context, field string, in *pbftv1.ReadRequest) (*pbftv1.ReadResponse, error) {
	if err := a.may(ctx, request.RightQuery); err != nil {
		return nil, err
	}
	if err := a.checkOp(field, len(in.GetOp())); err != nil {
		return nil, err
	}

	waiting, cancel := withWait(ctx)
	defer cancel()
	out, err := a.read(waiting, in)

	// These codes say only that the read needs ordering, or that the right for that is missing. Neither is the reason to
	// give for a write.
	code := status.Code(err)
	unexplained := !errors.Is(err, errNotARead) && (code == codes.FailedPrecondition || code == codes.Unauthenticated)
	if unexplained && a.knownToWrite(waiting, in.GetOp()) {
		return nil, a.notARead()
	}

	if err != nil {
		return nil, a.explainRead(ctx, in.GetOp(), err)
	}
	out.Warning = a.withRemedy(nil, in.GetOp(), out.GetResult())
	return out, nil
}

// read answers a valid read in the cheapest way that works.
func (a api) read(ctx context.Context, in *pbftv1.ReadRequest) (*pbftv1.ReadResponse, error) {
	if a.hostsKV() && kvop.IsWrite(in.GetOp()) { // This needs no quorum, nor replicas of any particular release.
		return nil, errNotARead
	}

	if in.GetProve() {
		proof, err := a.Prove(ctx, &pbftv1.ProveRequest{
			Subject: pbftv1.Subject_SUBJECT_READ, Op: in.GetOp(), Nonce: in.GetNonce(), ProofsAfter: in.GetProofsAfter(),
		})
		return &pbftv1.ReadResponse{Result: proof.GetAnswer().GetResult(), Answer: proof.GetAnswer()}, err
	}

	result, err := a.readUnordered(ctx, in.GetOp())
	if errors.Is(err, errNoAgreement) {
		result, err = a.orderRead(ctx, in.GetOp())
	}
	return &pbftv1.ReadResponse{Result: result}, err
}

// readUnordered answers a read without ordering it. It returns errNoAgreement if this server should order it instead.
func (a api) readUnordered(ctx context.Context, op []byte) ([]byte, error) {
	switch result, err := a.role.readQuorum(ctx, op); {
	case err == nil:
		return result, nil
	case !errors.Is(err, errNoAgreement):
		return nil, errUnavailable(ctx, err)
	case a.auth == nil:
		return nil, err
	default:
		return a.readAsCaller(ctx, op)
	}
}

// knownToWrite reports whether a quorum says that an operation would write.
func (a api) knownToWrite(ctx context.Context, op []byte) bool {
	answer, err := a.readUnordered(ctx, request.AskIfWrites(op))
	return err == nil && request.SaysWrites(answer)
}

// readAsCaller has a quorum sign the result, since a replica cannot order on behalf of a client that has a key. Unlike
// readQuorum, this tells the application who is reading, and copes with a value that keeps changing.
func (a api) readAsCaller(ctx context.Context, op []byte) ([]byte, error) {
	nonce := make([]byte, signedanswer.NonceSize)
	_, _ = rand.Read(nonce) // Read never fails.

	proof, err := a.Prove(ctx, &pbftv1.ProveRequest{
		Subject: pbftv1.Subject_SUBJECT_READ, Op: op, Nonce: nonce, ProofsAfter: math.MaxUint64,
	})
	return proof.GetAnswer().GetResult(), err
}

// explainRead words a failure for the caller of a read. That caller has chosen no request number and has no outcome to
// worry about, so the remedy for every passing failure is to read again, unless the operation has been submitted.
func (s *Server) explainRead(ctx context.Context, op []byte, err error) error {
	repeat := func(why string) error { return later(codes.Unavailable, time.Second, "%s: repeat the read", why) }

	version, _ := s.role.rulesInForce()
	lacksJSON := s.hasReplica && s.hostsKV() && version < rules.KVJSONSince

	switch code := status.Code(err); {
	case errors.Is(err, errNotARead):
		return s.notARead()
	case errors.Is(err, errSubmitted):
		return err
	case ctx.Err() != nil:
		return errUnavailable(ctx, err)
	case signedanswer.IsRace(err):
		return repeat("no quorum gave the same answer, because the value keeps changing, or replicas are down or faulty")
	case code == codes.DeadlineExceeded:
		return repeat("too few replicas have answered in time")
	case code == codes.AlreadyExists, code == codes.Aborted, code == codes.OutOfRange:
		return repeat("the read had to be ordered, and has lost its turn to another one")
	case code == codes.FailedPrecondition && lacksJSON && kvop.IsJSON(op):
		return status.Errorf(code, "the JSON form of kv needs rules_version %d, but the cluster has %d: "+
			"use the text form, or see docs/upgrade.md", rules.KVJSONSince, version)
	}
	return err
}

func (s *Server) hostsKV() bool { return s.config().StateMachine == "kv" }

var (
	errNoAgreement = errors.New("no quorum gives the same answer")
	errAskAgain    = errors.New("the replicas have no room or no time for the read")
	errNotARead    = status.Error(codes.FailedPrecondition,
		"the operation is not a read, so it was not executed: send it to POST /request, or to Submit (POST /v1/submit)")
)

// readQuorum keeps asking while the replicas are merely busy, because ordering would need them too, and give them more
// work.
func (r replicaRole) readQuorum(ctx context.Context, op []byte) ([]byte, error) {
	pauses := wait.Backoff{First: aBatch, Max: minOverloadPause}
	for {
		result, err := r.s.askQuorum(ctx, op)
		if !errors.Is(err, errAskAgain) {
			return result, err
		}
		if !wait.Sleep(ctx, pauses.Next()) {
			return nil, ctx.Err()
		}
	}
}

// askQuorum makes one attempt for readQuorum.
func (s *Server) askQuorum(ctx context.Context, op []byte) ([]byte, error) {
	// The tickets are blank, and only name the peers to ask. This replica compares the answers itself, so they need no
	// MACs for the client.
	var all []wire.Ticket
	for _, i := range *s.members.Load() {
		all = append(all, wire.Ticket{Replica: i})
	}

	var result []byte
	ended := make(chan error, 1)
	s.reads.begin(s.caller(ctx).name, op, 0, all, func(r *quorumRead, ok bool) {
		switch {
		case ok:
			result = r.result
			ended <- nil
		case r.busy && len(op) <= message.MaxReadBytes:
			ended <- errAskAgain
		default:
			ended <- errNoAgreement
		}
	})

	select {
	case err := <-ended:
		return result, err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.stopping:
		return nil, errStopping
	}
}
