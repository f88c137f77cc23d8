package pbft

import (
	"bytes"
	"errors"
	"testing"

	"github.com/spf13/pflag"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cmd/bench"
	"github.com/pbft-go/pbft/internal/cmd/cli"
)

func TestRemovedReplicasAreNotMissed(t *testing.T) {
	up := statusAnswer{value: &pbftv1.GetStatusResponse{}}
	answers := []statusAnswer{up, {err: errRemoved}, up, {err: errors.New("down")}, up}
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
	up := statusAnswer{value: &pbftv1.GetStatusResponse{StateMachine: "log", Quorum: 3}}
	answers := []statusAnswer{up, up, up, {err: errors.New("down")}}
	if err := checkWorkload(workloadOptions(t, "kv-put"), answers); !errors.As(err, &cli.Invalid{}) {
		t.Errorf("error %v", err)
	}
	if err := checkWorkload(workloadOptions(t, "log"), answers); err != nil {
		t.Error(err)
	}
}

func TestStatusTellsHowManyAnswered(t *testing.T) {
	up := statusAnswer{value: &pbftv1.GetStatusResponse{Quorum: 3, StatusReason: "a\x1b[31m\nb"}}
	down := statusAnswer{err: errors.New("connection refused")}
	denied := statusAnswer{err: deniedError{errors.New("unknown key")}}
	for _, tt := range []struct {
		answers []statusAnswer
		want    string
	}{
		{[]statusAnswer{up, up, up, down}, ""},
		{[]statusAnswer{up, up, down, down}, "2 of 4 replicas answered, a quorum is 3"},
		{[]statusAnswer{denied, denied, denied, down},
			"3 of 4 replicas refuse this client's key, and none gave its status: that needs a key with the right read"},
		{[]statusAnswer{down, down, down, down}, "none of 4 replicas answered"},
	} {
		if err := checkQuorum(tt.answers); (err == nil) != (tt.want == "") || err != nil && err.Error() != tt.want {
			t.Errorf("error %v, want %q", err, tt.want)
		}
	}
	table := statusTable(&cluster{addrs: []string{"a:1", "b:1"}}, []statusAnswer{up, down}, nil)
	if bytes.Count(table, []byte("\n")) != 3 || bytes.ContainsRune(table, '\x1b') ||
		!bytes.Contains(table, []byte("unreachable")) {
		t.Errorf("table:\n%s", table)
	}
}
