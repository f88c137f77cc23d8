package pbft

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A parrot gives the same result for every operation.
type parrot string

func (p parrot) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		r.Add([]byte(p))
	}
}

func TestAFalseResultBecomesEvidenceThatOutlastsTheLiar(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		truthful := func() statemachine.StateMachine { return parrot("truth") }
		r := withFiles(t, replicatest.StartApp(t, truthful, replicatest.Options{Keys: true}))
		export := func() string {
			text, notes, _ := strings.Cut(r.want(t, exitOK, "evidence"), "\n")
			t.Log(notes)
			return text
		}
		verify := func(code int, want, text string) {
			t.Helper()
			file := filepath.Join(t.TempDir(), "evidence.json")
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			r.wants(t, code, want, "verify", file)
		}
		_, err := pbftv1.NewClusterServiceClient(r.AdminClient().ReplicaConn(0)).SubmitEvidence(t.Context(),
			&pbftv1.SubmitEvidenceRequest{Exhibit: &pbftv1.Exhibit{Subject: "receipt", Key: r.Config.Nodes[0].Key}})
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("an exhibit without signatures got %v, want INVALID_ARGUMENT", err)
		}
		verify(exitFailed, "has 0 exhibits", export())

		r.want(t, exitOK, "member", "set", "max_clients=20000")
		r.want(t, exitOK, "status", "--wait")
		r.Upgrade(3, func() statemachine.StateMachine { return parrot("lie") })
		testport.Until(t, "the liar is outvoted", func() bool {
			return strings.Contains(r.want(t, exitOK, "submit", "--client", "admin", "x"), "replica 3 sent false results")
		})
		r.RestartAll()
		r.wants(t, exitOK, "false results, according to replicas 0, 1 and 2; pbft evidence", "status")

		r.StopReplica(3)
		files, _ := replicatest.MakeKeys(t, 1)
		key := strings.Fields(r.want(t, exitOK, "key", files[0]))[0]
		r.want(t, exitOK, "member", "replace", "3", r.Addr(3), key)
		s, err := r.AdminClient().Status(t.Context())
		if err != nil || strings.Contains(fmt.Sprint(s.Problems), "dissent") {
			t.Errorf("got %+v and %v, want no blame for the successor", s, err)
		}
		text := export()
		r.Stop()
		verify(exitOK, "valid: replica 3 signed a statement about the outcome of request", text)
		verify(exitFailed, "not valid", strings.Replace(text, `"replica":1`, `"replica":2`, 1))
		verify(exitFailed, "not valid", strings.Replace(text, r.Config.Nodes[3].Key, r.Config.Nodes[2].Key, 1))
	})
}
