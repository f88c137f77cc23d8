package gateway

import (
	"crypto/tls"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// callOnce sends an HTTP request on a connection of its own, as curl does, and reports whether it has succeeded.
func (p *simulatedPort) callOnce(person, route, header, body string) bool {
	raw, err := testport.Dial(p.t.Context(), p.addr)
	if err != nil {
		return false
	}
	defer raw.Close()

	c := tls.Client(raw, tlsAs(p.t, person))
	fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n%sContent-Length: %d\r\n\r\n%s",
		route, p.addr, header, len(body), body)
	answer, _ := io.ReadAll(c)
	return strings.HasPrefix(string(answer), "HTTP/1.1 200 ")
}

func (p *simulatedPort) bearerOf(person string) string {
	return "Bearer " + keys.MakeToken(keyOf(person), p.server.cluster, publicKeyOf("replica"), time.Now().Add(time.Minute))
}

// A oneShot makes the nth call of a crowd on a new connection, and reports whether it has succeeded.
type oneShot func(p *simulatedPort, n uint64) bool

func byCertificate(person string) oneShot {
	return func(p *simulatedPort, _ uint64) bool { return p.callOnce(person, "GET /v1/status", "", "") }
}

func byToken(person string) oneShot {
	return func(p *simulatedPort, _ uint64) bool {
		return p.callOnce("", "GET /v1/status", "Authorization: "+p.bearerOf(person)+"\r\n", "")
	}
}

func byTokenOverGRPC(p *simulatedPort, _ uint64) bool {
	conn := p.rpc("")
	defer conn.Close()

	ctx := metadata.AppendToOutgoingContext(p.t.Context(), "authorization", p.bearerOf("alice"))
	_, err := pbftv1.NewAdminServiceClient(conn).GetStatus(ctx, &pbftv1.GetStatusRequest{})
	return err == nil
}

func byRequest(p *simulatedPort, n uint64) bool {
	return p.callOnce("", "POST /v1/submit", "", asJSON(p.signed("alice", n, []byte("op"))))
}

// rush makes many calls at once. It counts the handshakes that have not waited for the address's allowance to grow, and
// the calls that have succeeded.
func (p *simulatedPort) rush(calls uint64, call oneShot) (prompt, succeeded uint64) {
	testport.Shape(p.t, p.addr, testport.Link{Delay: time.Nanosecond})
	before := p.server.tls.done.Load()
	var successes atomic.Uint64
	var callers sync.WaitGroup
	for n := range calls {
		callers.Go(func() {
			if call(p, n) {
				successes.Add(1)
			}
		})
	}

	// On the fake clock, this is shorter than the time in which an address earns another handshake.
	time.Sleep(10 * time.Millisecond / time.Duration(runtime.GOMAXPROCS(0)))
	prompt = p.server.tls.done.Load() - before
	callers.Wait()
	return prompt, successes.Load()
}

func TestKnownKeysDoNotCountAgainstTheirAddress(t *testing.T) {
	longtest.Slow(t)
	for name, call := range map[string]oneShot{
		"certificate":     byCertificate("alice"),
		"token":           byToken("alice"),
		"token over gRPC": byTokenOverGRPC,
		"signed request":  byRequest,
	} {
		simulate(t, false, func(t *testing.T, p *simulatedPort) {
			p.grantIDs("alice", 500)
			if prompt, succeeded := p.rush(500, call); prompt != 500 || succeeded != 500 {
				t.Errorf("%s: %d of 500 handshakes were prompt, and %d calls succeeded", name, prompt, succeeded)
			}
		})
	}
}

func TestStrangersEarnNoHandshakes(t *testing.T) {
	longtest.Slow(t)
	const burst, calls = 100, 120
	byCopy := func(p *simulatedPort, _ uint64) bool { return byRequest(p, calls) }

	for name, test := range map[string]struct {
		call oneShot
		want uint64
	}{
		"an unknown certificate":  {call: byCertificate("eve"), want: burst},
		"an unknown key's token":  {call: byToken("eve"), want: burst},
		"old requests":            {call: byRequest, want: burst},
		"copies of a new request": {call: byCopy, want: burst + 1},
	} {
		simulate(t, false, func(t *testing.T, p *simulatedPort) {
			alice := pbftv1.NewClientServiceClient(p.rpc("alice"))
			for n := range uint64(calls) {
				if _, err := alice.Submit(t.Context(), p.signed("alice", n, []byte("op"))); err != nil {
					t.Fatal(err)
				}
			}

			if prompt, _ := p.rush(calls, test.call); prompt != test.want {
				t.Errorf("%s: %d handshakes were prompt, want %d", name, prompt, test.want)
			}
		})
	}
}

func TestARequestPaysOnlyOnceEvenAfterItIsForgotten(t *testing.T) {
	var set redeemed
	for _, want := range []bool{true, false} {
		for n := uint64(1); n < 3*maxRedeemed; n++ {
			if got := set.add(waitKey{client: "alice", number: n}, n); got != want || len(set.batchOf) > maxRedeemed {
				t.Fatalf("adding request %d gave %v with %d remembered, want %v", n, got, len(set.batchOf), want)
			}
		}
	}
}
