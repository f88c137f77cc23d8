package liar

import (
	"context"
	"fmt"
	"hash/crc32"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// leap exceeds the window of a client id, so a write that is this far ahead closes all numbers in flight.
const leap = 100_000

// Rivals describes the other callers whose requests a liar may time as it likes. One is a process that shares the id of
// the client under test. The other has an id of its own, and chooses the same session, numbers and operations.
type Rivals struct {
	// Harmless is the operation of the first.
	Harmless []byte
	// Copies reports whether the second sends an operation too.
	Copies func(op []byte) bool
}

// plot sets the rivals against a group. It returns an error if the call is to end with that. Otherwise the rivals'
// requests are under way, and the caller must pass the group on, and then call wait. Copy needs no lie, so it is used
// at every replica.
func (f *front) plot(ctx context.Context, in *pbftv1.SubmitGroupRequest) (wait func(), _ error) {
	l := f.l
	l.mu.Lock()
	outruns := f.lies && l.uses(Outrun)
	copies := !outruns && l.uses(Copy)
	l.mu.Unlock()

	group, err := signedanswer.ParseGroup(in)
	if err != nil || (!outruns && !copies) {
		return func() {}, nil
	}
	send := func(in *pbftv1.SubmitGroupRequest) {
		_, _ = pbftv1.NewClusterServiceClient(f.replica).SubmitGroup(ctx, in) // A plot that fails does no harm.
	}
	closer, twin := l.rivalsOf(&group)

	if outruns {
		send(in)
		send(closer)
		time.Sleep(4 * l.o.Distance) // The client's other calls tell it of later batches.
		return nil, status.Error(codes.FailedPrecondition, "this is a lie")
	}

	// In this order, the group may lose its numbers, and share a batch with its copy.
	var sending sync.WaitGroup
	for _, rival := range []*pbftv1.SubmitGroupRequest{closer, twin} {
		sending.Go(func() { send(rival) })
		time.Sleep(200 * time.Microsecond)
	}
	return sending.Wait, nil
}

// rivalsOf returns a request that closes the numbers of a group, and another client's copy of the group.
func (l *Liar) rivalsOf(group *request.GroupView) (closer, twin *pbftv1.SubmitGroupRequest) {
	sign := func(client string, session uint64, requests ...request.Request) *pbftv1.SubmitGroupRequest {
		signed := (&request.Group{Client: client, Session: session, Requests: requests}).AppendSigned(nil)
		signature := request.SignGroup(crypto.NewSigner(l.o.Caller), l.o.Cluster, signed)
		return &pbftv1.SubmitGroupRequest{Group: signed, Signature: signature[:]}
	}

	// Both clients have one name, so a copy of an idempotency key would really be the same write.
	var copied []request.Request
	var r request.Request
	for cursor := group.Cursor(); cursor.Next(&r); {
		if len(r.Key) == 0 && l.o.Rivals.Copies(r.Op) {
			copied = append(copied, r)
		}
	}

	client := string(group.Client)
	other := fmt.Sprintf("%s/twin-%x", request.NameOf(client), crc32.ChecksumIEEE(group.Client))
	ahead := request.Request{
		Number: r.Number + leap, Kind: request.KindOperation, Op: l.o.Rivals.Harmless, ClientTime: request.NoClientTime,
	}
	return sign(client, 1<<32, ahead), sign(other, group.Session, copied...)
}
