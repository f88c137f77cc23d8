//go:build !quick

package integration_test

import (
	"context"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestAReplacedKeyLearnsNoMoreOutcomes(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "state_machine: kv")
		admin, thief, alice := join(t, cluster, "admin", cluster.Admin),
			join(t, cluster, "alice", nil), join(t, cluster, "alice", nil)
		admin.grant(t, "alice", thief, request.RightSubmit)
		time.Sleep(5 * time.Second)
		stolen, err := thief.Session("alice")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stolen.SubmitNumber(deadline(t), 1, []byte("put a b")); err != nil {
			t.Fatal(err)
		}
		if _, err := stolen.Outcome(deadline(t), 1); err != nil {
			t.Fatal(err)
		}
		admin.grant(t, "alice", alice, request.RightSubmit)

		own, err := alice.Session("alice")
		if err != nil {
			t.Fatal(err)
		}
		for i, op := range []string{"put secret written-after-the-revocation", "get secret"} {
			if _, err := own.SubmitNumber(deadline(t), uint64(2+i), []byte(op)); err != nil {
				t.Fatal(err)
			}
		}
		for range 20 { // This covers the old streams and those that replace them.
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			o, err := stolen.Outcome(ctx, 3)
			if err == nil {
				t.Fatalf("the replaced key could still read %+v", o)
			}
			<-ctx.Done()
			cancel()
		}
	})
}
