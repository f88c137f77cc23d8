package gateway

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

var errNotFaked = status.Error(codes.Unimplemented, "the fake backend cannot answer that")

// A bareMember is a replica that is never behind, and has no records. The methods that no test reaches panic.
type bareMember struct{ Backend }

func (bareMember) Linked() error                     { return nil }
func (bareMember) RetryAfter() time.Duration         { return 0 }
func (bareMember) RoundTrip() time.Duration          { return 0 }
func (bareMember) CatchUp(context.Context) error     { return nil }
func (bareMember) Proofs(uint64) ([][]byte, bool)    { return nil, false }
func (bareMember) KeepExhibit(*pbftv1.Exhibit) error { return errNotFaked }

func (bareMember) DescribeNames(context.Context, []string) ([]execution.NameInfo, error) {
	return nil, nil
}

func (bareMember) Proposals(context.Context, bool) ([]request.Proposal, error) {
	return nil, errNotFaked
}

func (bareMember) Acts(context.Context, uint64) ([]request.Act, uint64, error) {
	return nil, 0, errNotFaked
}

func (bareMember) Program(context.Context, *crypto.Digest) (*pbftv1.GetProgramResponse, error) {
	return nil, errNotFaked
}

func (bareMember) IDsFrom(context.Context, string, int) ([]string, uint64, error) {
	return nil, 0, errNotFaked
}

func (bareMember) ServiceIDs(context.Context, string) (clienttable.ServiceIDs, error) {
	return clienttable.ServiceIDs{}, errNotFaked
}

func (bareMember) Found(context.Context, *pbftv1.FoundRequest, crypto.PublicKey) (*pbftv1.FoundResponse, error) {
	return nil, errNotFaked
}

func (bareMember) Accuse(context.Context, *pbftv1.AccuseRequest) (*pbftv1.AccuseResponse, error) {
	return nil, errNotFaked
}

func (f *fake) AnswerQuery(_ string, q wire.ReadQuery, answer func(wire.ReadAnswer)) {
	out := wire.ReadAnswer{Handle: q.Handle, ID: q.ID, Order: true}
	if q.Pinned { // The fake keeps no past states.
		out.N = q.At
		out.Pinned = true
		answer(out)
		return
	}

	f.AnswerReads(0, "", [][]byte{q.Op}, func(_ int, epoch uint64, result []byte, ok bool) {
		out.Epoch = epoch
		out.Order = !ok
		if ok {
			out.Result = result
		}
		answer(out)
	})
}

// unconfigured is behind a port that is never served.
type unconfigured struct{ api.Backend }

func (unconfigured) Config() *config.Config { return new(config.Config) }

// idlePort returns a port for a server that a test puts together itself. It stops when the test ends.
func idlePort(t *testing.T, b api.Backend) *api.Server {
	t.Helper()
	p, err := api.New(api.Options{Logger: slog.New(slog.DiscardHandler)}, b)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

func (bareMember) RunsKV() bool { return false }

func (bareMember) LastRollback(context.Context) (rules.Rollback, error) { return rules.Rollback{}, nil }

func (bareMember) Draft(_ int, _ *message.FetchSignature, done func(*Draft)) {
	done(&Draft{Err: errNotFaked})
}
