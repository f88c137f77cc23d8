//go:build !quick

package command

import (
	"strings"
	"testing"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestStatusShowsEquivocationsAndDigestsButWaitsOnlyForDigests(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		r.want(t, exitOK, "status", "--wait")
		edited := func(edit func(*pbftv1.GetStatusResponse)) string {
			var addrs []string
			for i := range 4 {
				says := r.Status(i)
				edit(says)
				addrs = append(addrs, serve(t, func(s *grpc.Server) {
					pbftv1.RegisterAdminServiceServer(s, impostor{status: says})
				}))
			}
			return "--replicas=" + strings.Join(addrs, ",")
		}

		accused := edited(func(x *pbftv1.GetStatusResponse) { x.Peers[0].Equivocations = uint64(x.GetIndex()) })
		const accusation = "has sent contradictory messages, according to replicas 1, 2 and 3"
		for _, args := range [][]string{{"status", accused}, {"status", "--wait", accused}} {
			out := r.want(t, exitOK, args...)
			wantAll(t, out, "  equivocation\n")
			if strings.Count(out, accusation) != 1 || !strings.Contains(out, "warning: replica 0 ") {
				t.Errorf("%q printed\n%s\nwant the equivocation described once, as a warning", args, out)
			}
		}
		wantAll(t, r.want(t, exitOK, "status", "--json", accused),
			`"kind":"equivocation"`, `"warning":true`, `"healthy":true`)

		split := edited(func(x *pbftv1.GetStatusResponse) { x.Checkpoint.Digest = []byte{byte(x.GetIndex() / 3)} })
		const difference = "that differs from that of replicas 0, 1 and 2"
		wantAll(t, r.want(t, exitOK, "status", split), "problem: replica 3 ", difference)
		wantAll(t, r.want(t, exitFailed, "status", "--wait", "--timeout=2s", split), "not healthy", difference)
		wantAll(t, r.want(t, exitOK, "status", "--json", split), `"kind":"diverged"`, `"warning":false`, `"healthy":false`)
	})
}
