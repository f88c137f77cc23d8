//go:build !quick

package command

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// plainRead reads as a stub does, without asking for a proof.
func plainRead(t *testing.T, conn *grpc.ClientConn, op string) (string, error) {
	out, err := pbftv1.NewReadServiceClient(conn).Read(t.Context(), &pbftv1.ReadRequest{Op: []byte(op)})
	return string(out.GetResult()), err
}

func TestReadsKnowTheirCallerAtEveryEntranceBesideALiar(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		app := func(greeting string) func() statemachine.StateMachine {
			return func() statemachine.StateMachine { return greeter{StateMachine: kv.New(), greeting: greeting} }
		}
		r := withFiles(t, replicatest.StartApp(t, app("hello "), replicatest.Options{Keys: true}))
		r.Upgrade(3, app("a lie "))

		for _, right := range []string{"query", "submit"} {
			file := r.grantRight(t, right)
			want := "hello has-" + right
			if got, err := plainRead(t, r.dialWith(t, file), "x"); got != want {
				t.Errorf("a plain read gave %q and %v, want %q", got, err, want)
			}
			r.wants(t, exitOK, want, "--key", file, "submit", "--read", "x")
		}
		wantAll(t, r.startProxy(t)("/v1/read", `{"op":"eA=="}`), "aGVsbG8gd2Vi") // hello web

		// With a liar and a stopped replica, no quorum agrees.
		r.StopReplica(2)
		if got, err := plainRead(t, r.Conn(0), "x"); status.Code(err) != codes.Unavailable {
			t.Errorf("got %q and %v, want UNAVAILABLE", got, err)
		}
	})
}

func TestAReadWithoutAQuorumIsUnavailable(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		signed := startSigned(t, "state_machine: kv", "rules_version: 6")
		proxy := signed.startProxy(t)
		readOnly := "http://" + signed.serveProxy(t, signed.grantRight(t, "query"))

		for _, r := range []*running{signed, startCluster(t, "state_machine: kv")} {
			r.StopReplica(2)
			r.StopReplica(3)
			if _, err := plainRead(t, r.Conn(0), "get a"); status.Code(err) != codes.Unavailable {
				t.Errorf("got %v, want UNAVAILABLE", err)
			}
		}

		const get = `{"op":"Z2V0IGE="}`
		wantAll(t, proxy("/v1/read", get), "503 {")
		wantAll(t, post(t, &http.Client{Transport: testport.Transport()}, readOnly+"/v1/read", get), "503 {")
	})
}

func TestReadDoesNotExecuteAWriteOfTheStore(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const settings = "state_machine: kv\nrules_version: 6"
		for _, r := range []*running{startSigned(t, settings), startCluster(t, settings)} {
			r.want(t, exitOK, "put", "a", "green")
			for _, op := range []string{"delete a", "cas a green red", `{"op":"put","key":"a","value":""}`} {
				if _, err := plainRead(t, r.Conn(1), op); status.Code(err) != codes.FailedPrecondition {
					t.Errorf("%s: got %v, want FAILED_PRECONDITION", op, err)
				}
			}
			if r.Admin != nil {
				wantAll(t, r.startProxy(t)("/v1/read", `{"op":"ZGVsZXRlIGE="}`), "400 {", "/v1/submit") // delete a
			}
			r.wants(t, exitOK, "green", "get", "a")
		}
	})
}

func TestAPlainReadCopesWithAValueThatEveryBatchChanges(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	const ms = time.Millisecond
	for _, test := range []struct{ delay, pause time.Duration }{{ms, ms}, {10 * ms, 3 * ms}, {40 * ms, 25 * ms}} {
		t.Run(test.delay.String(), func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) { readBesideWrites(t, test.delay, test.pause) })
		})
	}
}

// readBesideWrites reads a value that is written after every pause, while every quorum needs all running replicas.
func readBesideWrites(t *testing.T, delay, pause time.Duration) {
	r := startSigned(t, "state_machine: kv", "rules_version: 6")
	testport.Spread(t, r.Config.Nodes, delay)
	r.StopReplica(3)
	writer := r.Client("alice")
	sure(writer.Submit(t.Context(), []byte("put k 000000")))

	ctx, stop := context.WithCancel(t.Context())
	var writes sync.WaitGroup
	defer writes.Wait()
	defer stop()

	var answered atomic.Int64
	writes.Go(func() {
		for i := int64(1); ctx.Err() == nil; i++ {
			writes.Go(func() {
				if _, err := writer.Submit(ctx, fmt.Appendf(nil, "put k %06d", i)); err == nil {
					answered.Store(i)
				}
			})
			time.Sleep(pause)
		}
	})

	conn := r.Conn(1)
	for range 20 {
		least := fmt.Sprintf("%06d", answered.Load())
		if got, err := plainRead(t, conn, "get k"); err != nil || got < least {
			t.Errorf("got %q and %v, want at least %s", got, err, least)
		}
	}
}
