//go:build !quick

package command

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/client/internal/bench"
	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestRemovedReplicasAreNotMissed(t *testing.T) {
	up := statusAnswer{Value: &pbftv1.GetStatusResponse{}}
	answers := []statusAnswer{up, {Err: clusterview.ErrRemoved}, up, {Err: errors.New("down")}, up}
	replicas := benchReplicas([]string{"a:1", "", "c:1", "d:1", "e:1"}, answers)
	if len(replicas) != 4 || replicas[1].Host != "c" || replicas[1].Status == nil || replicas[2].Status != nil {
		t.Errorf("got replicas %v, want a, c, d without a status, and e", replicas)
	}
}

// workloadOptions returns the options of pbft bench --workload name.
func workloadOptions(t *testing.T, name string) *bench.Options {
	t.Helper()
	var o bench.Options
	fs := pflag.NewFlagSet("bench", pflag.ContinueOnError)
	o.Define(fs)
	if err := fs.Set("workload", name); err != nil {
		t.Fatal(err)
	}
	return &o
}

func TestAKeyValueWorkloadNeedsAKeyValueStore(t *testing.T) {
	up := statusAnswer{Value: &pbftv1.GetStatusResponse{StateMachine: "log", Quorum: 3}}
	answers := []statusAnswer{up, up, up, {Err: errors.New("down")}}
	if err := checkWorkload(workloadOptions(t, "kv-put"), answers); !errors.As(err, &cli.Invalid{}) {
		t.Errorf("got error %v, want a usage error", err)
	}
	if err := checkWorkload(workloadOptions(t, "log"), answers); err != nil {
		t.Error(err)
	}
}

func TestStatusReportsHowManyReplicasAnswered(t *testing.T) {
	up := statusAnswer{Value: &pbftv1.GetStatusResponse{Quorum: 3, StatusReason: "a\x1b[31m\nb"}}
	down := statusAnswer{Err: errors.New("connection refused")}
	denied := statusAnswer{Err: clusterview.ErrDenied}
	for _, tt := range []struct {
		answers []statusAnswer
		want    string
	}{
		{[]statusAnswer{up, up, up, down}, ""},
		{[]statusAnswer{up, up, down, down}, "only 2 of 4 replicas answered, and a quorum is 3"},
		{[]statusAnswer{denied, denied, denied, down},
			"3 of 4 replicas refuse this client's key, and none reported its status: " +
				"use a key with the metrics or the read right"},
		{[]statusAnswer{down, down, down, down}, "none of the 4 replicas answered"},
	} {
		if err := checkQuorum(tt.answers); (err == nil) != (tt.want == "") || err != nil && err.Error() != tt.want {
			t.Errorf("error %v, want %q", err, tt.want)
		}
	}
	table := statusTable(&pbftclient.Status{Replicas: []pbftclient.ReplicaStatus{
		{Index: 0, Addr: "a:1", State: "normal", Claim: up.Value},
		{Index: 1, Addr: "b:1", State: "unreachable", Err: down.Err},
	}}, nil, func(int) string { return up.Value.GetStatusReason() })
	if bytes.Count(table, []byte("\n")) != 3 || bytes.ContainsRune(table, '\x1b') ||
		!bytes.Contains(table, []byte("unreachable")) {
		t.Errorf("want three lines without control characters and an unreachable replica, got:\n%s", table)
	}
}

func TestBenchTakesNoClientIDsUnlessThereAreEnough(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		web := r.newActor(t, "web")
		r.want(t, exitOK, "grant", "web", web.key, "--rights", "submit,read")
		settleReplicas()
		web.wants(t, exitRefused, "would use 21 client ids, but its grant has 16", "bench", "--outstanding=10000")
		web.wants(t, exitOK, "", "submit", "--client=web/billing", "x")
	})
}

func TestBenchOverwritesNoEntry(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 8", "state_machine: kv")
		r.want(t, exitOK, "put", "k0", "mine")

		for range 2 {
			r.bench(t, "--workload", "kv-put", "--keys", "1", "--outstanding", "1")
		}
		r.bench(t, "--workload", "kv-put", "--keys", "1", "--outstanding", "1", "--prefix", "k")
		r.wants(t, exitOK, "mine", "get", "k0")
		if keys := strings.Fields(r.want(t, exitOK, "list", "bench-")); len(keys) != 2 {
			t.Errorf("two runs have left the keys %q, want one each", keys)
		}

		r.wants(t, exitFailed, "pass --workload kv-put", "bench")

		web := r.keyWith(t, "web", "submit,metrics")
		r.want(t, exitOK, "space", "set", "web/", "--write", "web", "--quota", "1MiB")
		r.wants(t, exitFailed, "as --prefix", web, "bench", "--workload", "kv-put")
		r.bench(t, web, "--workload", "kv-put", "--keys", "1", "--outstanding", "1", "--prefix", "web/", "--overwrite")
		r.wants(t, exitOK, "web/0\n", "list", "web/")
	})
}
