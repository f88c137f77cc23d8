//go:build !quick

package proxy

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// serve starts a proxy, and returns a function that submits a request to it.
func serve(t *testing.T, c *replicatest.Cluster) (submit func() error) {
	o := Options{Name: "proxy", Config: c.Config, Logger: slog.New(slog.DiscardHandler)}
	o.Client = connect(t, pbftclient.FromConfig(c.Config), o.Name)
	ln, ended := testport.Listen(t), make(chan error)
	conn, err := grpc.NewClient("passthrough:///"+ln.Addr().String(), grpc.WithContextDialer(testport.Dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	go func() { ended <- Serve(t.Context(), ln, o) }()
	t.Cleanup(func() {
		conn.Close()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := pbftv1.NewClientServiceClient(conn).Submit(ctx, &pbftv1.SubmitRequest{Client: "7", Op: []byte("x")})
		return err
	}
}

func keeperOf(c *replicatest.Cluster) *door.Keeper {
	return door.NewKeeper(c.Client("proxy"), "proxy", nil, slog.New(slog.DiscardHandler))
}

func TestCallersAreRefusedOnlyIfTheReplicasStayAway(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartOn(t, t.TempDir(), 1, "durability: disk")
		submit := serve(t, c)
		stop := func() {
			time.Sleep(connectTime)
			c.Stop()
			time.Sleep(10 * time.Millisecond)
		}
		stop()
		if err := submit(); status.Code(err) != codes.Unavailable {
			t.Errorf("got %v, want a refusal", err)
		}
		c.Restart(0)
		stop() // No caller has seen the first outage end.
		answer := make(chan error, 1)
		go func() { answer <- submit() }()
		time.Sleep(10 * time.Millisecond)
		c.Restart(0)
		if err := <-answer; err != nil {
			t.Errorf("a caller was refused while the streams were being reopened: %v", err)
		}
	})
}

func TestTheWaitForTheReplicasEndsWithItsCallerAndIsNotRepeated(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 1, "")
		d := &proxy{key: keeperOf(c), began: time.Now()}
		time.Sleep(connectTime)
		d.awaitReplicas(t.Context())
		c.Stop()
		time.Sleep(10 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		began := time.Now()
		if d.awaitReplicas(ctx); time.Since(began) != time.Millisecond {
			t.Errorf("the wait took %v, want 1ms", time.Since(began))
		}
		d.awaitReplicas(t.Context())
		began = time.Now()
		if d.awaitReplicas(t.Context()); d.Accepts() == nil || time.Since(began) > 0 {
			t.Errorf("a later caller got %v after %v, want a refusal at once", d.Accepts(), time.Since(began))
		}
	})
}
