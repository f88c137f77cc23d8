package pbft

import (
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

func TestAFalseResultBecomesEvidenceThatSurvivesRestarts(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		truthful := func() statemachine.StateMachine { return parrot("truth") }
		r := withFiles(t, replicatest.StartApp(t, truthful, replicatest.Options{Keys: true}))
		export := func() string {
			text, _, _ := strings.Cut(r.want(t, exitOK, "evidence"), "\n")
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

		r.Upgrade(3, func() statemachine.StateMachine { return parrot("lie") })
		testport.Until(t, "the liar is outvoted", func() bool {
			return strings.Contains(r.want(t, exitOK, "submit", "x"), "replica 3 sent false results")
		})
		r.RestartAll()
		r.wants(t, exitOK, "false results, according to replicas 0, 1 and 2; pbft evidence", "status")
		text := export()
		r.Stop()
		verify(exitOK, "valid: replica 3 signed a statement about the outcome of request", text)
		verify(exitFailed, "not valid", strings.Replace(text, `"replica":1`, `"replica":2`, 1))
		verify(exitFailed, "not valid", strings.Replace(text, r.Config.Nodes[3].Key, r.Config.Nodes[2].Key, 1))
	})
}
