package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestEachClassOfMessagesHasAQueueOfItsOwn(t *testing.T) {
	var dropped atomic.Uint64
	o := newOutbox(&dropped)
	for m, wantMiB := range map[message.Message]int{
		new(message.Prepare): 8, new(message.Voucher): 8, new(message.Reply): 16,
		new(message.Body): 64, new(message.PrePrepare): 64,
	} {
		before := o.queued()
		for range 100 {
			o.put(m, 1<<20)
		}
		if got := (o.queued() - before) >> 20; got != wantMiB {
			t.Errorf("%T: %d MiB are queued, want %d", m, got, wantMiB)
		}
	}
}

func TestStrangersAreClosedAfterTenSecondsAndLoggedRarely(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		n, began := alone(t), time.Now()
		var strangers sync.WaitGroup
		for range 50 {
			c, err := testport.Dial(t.Context(), n.addr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			testport.NewRawGRPC(c)
			strangers.Go(func() { _, _ = io.Copy(io.Discard, c) })
		}
		strangers.Wait()
		if took := time.Since(began).Round(time.Second); took != 10*time.Second {
			t.Errorf("the connections were closed after %v, want 10s", took)
		}
		if lines := strings.Count(n.log.String(), "on the peer port"); lines != 5 {
			t.Errorf("the log has %d lines about strangers, want 5", lines)
		}
	})
}

// A slowAddr makes a delivery of proofs take time on the fake clock, because the service looks up the caller's address
// during its turn.
type slowAddr struct{ net.Addr }

const deliveryTime = 10 * time.Millisecond

func (slowAddr) String() string {
	time.Sleep(deliveryTime)
	return "slow"
}

func TestStrangersShareOneTurnForProofsAndEachReplicaHasItsOwn(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		s := &proofService{t: alone(t, keyed).Transport}
		for range 4 + 1 {
			s.turns = append(s.turns, make(chan struct{}, 1))
		}
		deliver := func(ctx context.Context, key int) error {
			shown := tls.ConnectionState{PeerCertificates: []*x509.Certificate{{PublicKey: publicOf(key)}}}
			ctx = grpcpeer.NewContext(ctx, &grpcpeer.Peer{Addr: slowAddr{}, AuthInfo: credentials.TLSInfo{State: shown}})
			_, err := s.ExchangeProofs(ctx, func(any) error { return nil })
			return err
		}
		// Each delivery is followed by a pause of nine times its length, so each party gets ten turns in this time.
		ctx, hangUp := context.WithTimeout(t.Context(), 95*deliveryTime)
		defer hangUp()
		var strangers, replica atomic.Int32
		var callers sync.WaitGroup
		for i := range 20 {
			for key, served := range map[int]*atomic.Int32{4 + i: &strangers, 1: &replica} {
				callers.Go(func() {
					if deliver(ctx, key) == nil {
						served.Add(1)
					}
				})
			}
		}
		time.Sleep(deliveryTime / 2)
		began := time.Now()
		if err := deliver(ctx, 2); err != nil || time.Since(began) != deliveryTime {
			t.Errorf("another replica's delivery took %v and ended with %v, want no wait", time.Since(began), err)
		}
		callers.Wait()
		if strangers.Load() != 10 || replica.Load() != 10 {
			t.Errorf("%d calls of strangers and %d of a replica were served, want 10 each", strangers.Load(), replica.Load())
		}
	})
}
