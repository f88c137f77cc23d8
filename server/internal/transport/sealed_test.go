package transport

import (
	"fmt"
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

func TestOnlyMoreThanFPeersMakeAReplicaAdviseItsOwnStop(t *testing.T) {
	own, err := New(Options{Config: testConfig(t, ""), Index: 0, Verifier: testVerifier(), Limits: testLimits}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := own.SetEpoch(nextEpoch()); err != nil {
		t.Fatal(err)
	}

	for i, hello := range []struct {
		from   message.ReplicaID
		sealed int
		stop   bool
	}{
		{from: 1, sealed: 9},
		{from: 1, sealed: 9}, // One peer does not count twice.
		{from: 2, sealed: 8},
		{from: 1, sealed: 0}, // It has returned to the old cluster.
		{from: 3, sealed: 9},
		{from: 2, sealed: 9, stop: true},
	} {
		values := []*pbftv1.ConfigValue{{Name: "epoch", Value: fmt.Sprint(hello.sealed)}}
		err := own.checkEpoch(own.epoch.Load(), &pbftv1.Hello{Values: values}, hello.from)
		if err == nil || strings.Contains(err.Error(), "must be stopped") != hello.stop {
			t.Errorf("hello %d: got %v, want a refusal; it should advise a stop: %v", i, err, hello.stop)
		}
	}
}
