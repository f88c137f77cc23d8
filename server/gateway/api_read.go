package gateway

import (
	"context"
	"crypto/rand"
	"errors"
	"math"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/wire"
)

// Read answers a read-only operation.
func (a api) Read(ctx context.Context, in *pbftv1.ReadRequest) (*pbftv1.ReadResponse, error) {
	if err := a.may(ctx, request.RightQuery); err != nil {
		return nil, err
	}
	if err := a.checkOp("op", len(in.GetOp())); err != nil {
		return nil, err
	}

	waiting, cancel := withWait(ctx)
	defer cancel()
	out, err := a.read(waiting, in)
	if err != nil {
		return nil, a.explainRead(ctx, in.GetOp(), err)
	}
	return out, nil
}

// read answers a valid read in the cheapest way that works.
func (a api) read(ctx context.Context, in *pbftv1.ReadRequest) (*pbftv1.ReadResponse, error) {
	if in.GetProve() {
		proof, err := a.Prove(ctx, &pbftv1.ProveRequest{
			Subject: pbftv1.Subject_SUBJECT_READ, Op: in.GetOp(), Nonce: in.GetNonce(), ProofsAfter: in.GetProofsAfter(),
		})
		return &pbftv1.ReadResponse{Result: proof.GetAnswer().GetResult(), Answer: proof.GetAnswer()}, err
	}

	switch result, err := a.readQuorum(ctx, in.GetOp()); {
	case err == nil:
		return &pbftv1.ReadResponse{Result: result}, nil
	case !errors.Is(err, errNoAgreement):
		return nil, errUnavailable(ctx, err)
	case a.hostsKV() && kvop.IsWrite(in.GetOp()):
		// Other applications do not say whether they refuse a read because it writes, or because it needs the time.
		return nil, errNotARead
	case a.auth == nil:
		return a.orderRead(ctx, in.GetOp())
	default:
		return a.readAsCaller(ctx, in.GetOp())
	}
}

// readAsCaller has a quorum sign the result, since a replica cannot order on behalf of a client that has a key. Unlike
// readQuorum, this tells the application who is reading, and copes with a value that keeps changing.
func (a api) readAsCaller(ctx context.Context, op []byte) (*pbftv1.ReadResponse, error) {
	nonce := make([]byte, signedanswer.NonceSize)
	_, _ = rand.Read(nonce) // Read never fails.

	proof, err := a.Prove(ctx, &pbftv1.ProveRequest{
		Subject: pbftv1.Subject_SUBJECT_READ, Op: op, Nonce: nonce, ProofsAfter: math.MaxUint64,
	})
	if err != nil {
		return nil, err
	}
	return &pbftv1.ReadResponse{Result: proof.GetAnswer().GetResult()}, nil
}

// explainRead words a failure for the caller of a read. That caller has chosen no request number and has no outcome to
// worry about, so the remedy for every passing failure is to read again.
func (s *Server) explainRead(ctx context.Context, op []byte, err error) error {
	repeat := func(why string) error { return later(codes.Unavailable, time.Second, "%s: repeat the read", why) }

	// A proxy knows only the version with which it started.
	version := s.config().RulesVersion
	lacksJSON := s.hasReplica && s.hostsKV() && version < rules.KVJSONSince

	switch code := status.Code(err); {
	case ctx.Err() != nil:
		return errUnavailable(ctx, err)
	case code == codes.FailedPrecondition && strings.Contains(err.Error(), keepsRacing): // A proxy adds to the text.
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
	errNotARead    = status.Error(codes.FailedPrecondition,
		"the operation is not a read, so it was not executed: send it to Submit (POST /v1/submit)")
)

// readQuorum returns the result that a quorum gives without ordering and without knowing the caller, if there is one.
func (s *Server) readQuorum(ctx context.Context, op []byte) ([]byte, error) {
	// The tickets are blank, and only name the peers to ask. This replica compares the answers itself, so they need no
	// MACs for the client.
	var all []wire.Ticket
	for _, i := range *s.members.Load() {
		all = append(all, wire.Ticket{Replica: i})
	}

	agreed := make(chan []byte, 1)
	s.reads.begin(s.caller(ctx).name, op, 0, all, func(r *quorumRead, ok bool) {
		if ok {
			agreed <- r.result
		}
		close(agreed)
	})

	select {
	case result, ok := <-agreed:
		if !ok {
			return nil, errNoAgreement
		}
		return result, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.stopping:
		return nil, errStopping
	}
}

// orderRead orders an operation like a write without a number.
func (a api) orderRead(ctx context.Context, op []byte) (*pbftv1.ReadResponse, error) {
	in := &pbftv1.SubmitRequest{Op: op}
	var out *pbftv1.SubmitResponse
	send := func(ctx context.Context) (n uint64, await func() (uint64, error), err error) {
		out, err = a.submitPlain(ctx, in)
		return out.GetN(), nil, err
	}
	if err := a.withIdentity(ctx, in, submitFields, send); err != nil {
		return nil, err
	}

	if gone := out.GetTombstone(); gone != nil {
		return nil, later(codes.Unavailable, aBatch, "the result of %d bytes is no longer stored; repeat the read",
			gone.GetSize())
	}
	return &pbftv1.ReadResponse{Result: out.GetResult()}, nil
}
