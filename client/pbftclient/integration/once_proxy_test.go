//go:build !quick

package integration_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/proxy"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// serveProxy runs a proxy with an administrator's client until the test ends, and returns a stub for it.
func serveProxy(t *testing.T, c *replicatest.Cluster, client *pbftclient.Client) pbftv1.ClientServiceClient {
	o := proxy.Options{Client: client, Name: "admin", Config: c.Config, Logger: slog.New(slog.DiscardHandler)}
	ln := testport.Listen(t)
	ended := make(chan error)
	go func() { ended <- proxy.Serve(t.Context(), ln, o) }()
	t.Cleanup(func() { check(t, <-ended) })

	conn, err := grpc.NewClient("passthrough:///"+ln.Addr().String(), grpc.WithContextDialer(testport.Dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return pbftv1.NewClientServiceClient(conn)
}

const signingTime = time.Millisecond

// A slowSigner counts its signatures. Each takes time, so that which writes share one does not depend on the scheduler.
type slowSigner struct {
	ed25519.PrivateKey
	count atomic.Int64
}

func (s *slowSigner) Sign(random io.Reader, message []byte, o crypto.SignerOpts) ([]byte, error) {
	s.count.Add(1)
	time.Sleep(signingTime)
	return s.PrivateKey.Sign(random, message, o)
}

func startCounters(t *testing.T) *replicatest.Cluster {
	return replicatest.StartSigned(t, 4, "rules_version: 8\nstate_machine: kv")
}

// startGroupingProxy returns a proxy that has claimed its client id, and its signer.
func startGroupingProxy(t *testing.T, c *replicatest.Cluster) (pbftv1.ClientServiceClient, *slowSigner) {
	signer := &slowSigner{PrivateKey: c.Admin}
	o := pbftclient.FromConfig(c.Config)
	o.Signer = signer
	o.ClientID = "admin"
	proxy.Configure(&o)
	client, err := pbftclient.New(o)
	check(t, err)
	t.Cleanup(func() { _ = client.Close() })

	stub := serveProxy(t, c, client)
	writeOwn(t, stub, 1)
	return stub, signer
}

// addOnce returns a write that adds n to a counter of its own. It results in n only if it is executed once.
func addOnce(n int) *pbftv1.SubmitRequest {
	op := fmt.Appendf(nil, `{"op":"add","key":"counter%d","amount":%d}`, n, n)
	return &pbftv1.SubmitRequest{Op: op, IdempotencyKey: new(strconv.Itoa(n))}
}

// writeOwn makes the write addOnce(n), and checks that it gets its own result.
func writeOwn(t *testing.T, stub pbftv1.ClientServiceClient, n int) *pbftv1.SubmitResponse {
	out, err := stub.Submit(deadline(t), addOnce(n))
	if err != nil || string(out.GetResult()) != fmt.Sprintf(`{"status":"OK","value":"%d"}`, n) {
		t.Errorf("write %d got the result %q and the error %v", n, out.GetResult(), err)
	}
	return out
}

// writeTogether makes count writes at once, beginning with addOnce(first), and returns how long they took.
func writeTogether(t *testing.T, stub pbftv1.ClientServiceClient, first, count int) time.Duration {
	began := time.Now()
	var callers sync.WaitGroup
	for i := range count {
		callers.Go(func() { writeOwn(t, stub, first+i) })
	}
	callers.Wait()
	return time.Since(began)
}

func TestAProxySignsConcurrentWritesWithKeysTogether(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		stub, signer := startGroupingProxy(t, startCounters(t))

		signer.count.Store(0)
		writeTogether(t, stub, 100, 100)
		if n := signer.count.Load(); n > 2 {
			t.Errorf("100 writes took %d signatures, want one for those that came first, and one for the rest", n)
		}
	})
}

func TestABadWriteNeitherFailsNorDelaysTheOthersInItsGroup(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startCounters(t)
		testport.Spread(t, c.Config.Nodes, 10*time.Millisecond)
		stub, _ := startGroupingProxy(t, c)
		usual := writeTogether(t, stub, 100, 20)

		reused := addOnce(1)
		reused.Op = []byte("put a b")
		oversized := addOnce(2)
		oversized.Op = bytes.Repeat([]byte("x"), c.Config.MaxOperationBytes()+1)
		refused := addOnce(3)
		refused.Op = []byte("no such operation")

		var others sync.WaitGroup
		send := func(name string, in *pbftv1.SubmitRequest, patience time.Duration, want codes.Code) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			if _, err := stub.Submit(ctx, in); status.Code(err) != want {
				t.Errorf("the %s write got the error %v, want the code %v", name, err, want)
			}
		}
		others.Go(func() { send("reused", reused, time.Minute, codes.FailedPrecondition) })
		others.Go(func() { send("oversized", oversized, time.Minute, codes.InvalidArgument) })
		others.Go(func() { send("refused", refused, time.Minute, codes.FailedPrecondition) })
		others.Go(func() { send("abandoned", addOnce(4), usual/4, codes.DeadlineExceeded) })

		// Which writes get the first signature varies, and the rest may have to wait for the batch of those.
		if took := writeTogether(t, stub, 200, 20); took > 2*usual {
			t.Errorf("the writes took %v beside the bad ones, and %v alone", took, usual)
		}
		others.Wait()

		if out := writeOwn(t, stub, 4); !out.GetRepeated() {
			t.Error("the abandoned write was not executed together with its group")
		}
	})
}

// To the cluster, a proxy that takes the id of one that is cut off is the same as a restarted one.
func TestProxiesThatUseTheSameNumbersGetTheirOwnResults(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startCounters(t)
		fronts := startKeyedFronts(t, c)
		client := dialKeyedFronts(t, c, fronts, "admin", pbftclient.AllStreams, proxy.Configure)
		first := serveProxy(t, c, client)
		before := writeOwn(t, first, 1)

		for _, f := range fronts {
			f.server.Stop()
		}
		second, _ := startGroupingProxy(t, c)
		taken := writeOwn(t, second, 2)
		if taken.GetClient() != before.GetClient() {
			t.Fatalf("the proxies have the ids %s and %s, want the same", before.GetClient(), taken.GetClient())
		}

		for _, f := range fronts {
			f.start()
		}
		time.Sleep(time.Minute)

		// The first proxy counts on, and so reaches the numbers that the second has used.
		gap := int(taken.GetNumber() - before.GetNumber())
		writeTogether(t, first, 1000, gap+1)
		writeTogether(t, second, 2000, 10)
	})
}

func TestAGroupedWriteCanBeLookedUpByTheIdentityInItsResponse(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		stub, _ := startGroupingProxy(t, startCounters(t))
		out := writeOwn(t, stub, 2)

		for op, want := range map[string]pbftv1.ReplyStatus{
			string(addOnce(2).GetOp()): pbftv1.ReplyStatus_REPLY_STATUS_OK,
			"another operation":        pbftv1.ReplyStatus_REPLY_STATUS_REJECTED,
		} {
			found, err := stub.GetOutcome(deadline(t), &pbftv1.GetOutcomeRequest{
				Client: out.GetClient(), Number: out.GetNumber(), Session: out.GetSession(), Op: []byte(op),
			})
			if err != nil || found.GetStatus() != want {
				t.Errorf("the look-up of %q got %v and the error %v, want %v", op, found.GetStatus(), err, want)
			}
		}

		// A caller that counts on from that identity must not take the place of the next write.
		_, err := stub.Submit(deadline(t), &pbftv1.SubmitRequest{
			Client: out.GetClient(), Number: out.GetNumber() + 1, Session: out.GetSession(), Op: []byte("put a b"),
		})
		check(t, err)
		writeOwn(t, stub, 3)
	})
}
