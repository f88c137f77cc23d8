//go:build !quick

package ui

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// wantProblems checks that Client.Status finds the given kinds of problems, and that the page shows the same ones, in
// the same words and with the same severity.
func (l *lab) wantProblems(healthy bool, kinds ...string) {
	l.t.Helper()
	time.Sleep(10 * time.Second) // Both sides have then given up on any silent replica.
	s, err := l.server.client.Status(l.t.Context())
	if err != nil {
		l.t.Fatal(err)
	}
	var got []string
	want := []problem{}
	for _, p := range s.Problems {
		text, quoted, _ := strings.Cut(p.Text, `: "`)
		level := map[bool]string{true: levelWarning, false: levelBad}[p.Warning]
		got, want = append(got, p.Kind), append(want, problem{level, capital(text) + ".", strings.TrimSuffix(quoted, `"`)})
	}
	if !slices.Equal(got, kinds) || s.Healthy() != healthy {
		l.t.Errorf("got Healthy() = %v with the problems %+v, want %v with %q", s.Healthy(), s.Problems, healthy, kinds)
	}
	o := call[overview](l, "GET", "/api/overview", "")
	shown := slices.Concat(o.Problems, o.Consequences)
	for _, list := range [][]problem{shown, want} {
		slices.SortFunc(list, func(a, b problem) int { return strings.Compare(a.Text, b.Text) })
	}
	if !slices.Equal(shown, want) || (o.Verdict.Level == levelGood) != (len(want) == 0) {
		l.t.Errorf("the page shows %q with the problems\n%q, but the client reports\n%q", o.Verdict, shown, want)
	}
}

func TestThePageAndTheClientAgreeAboutFailures(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "")
		l := newLab(t, c, nil)
		l.wantProblems(true)
		c.StopReplica(3)
		l.wantProblems(false, "unreachable")
		c.StopReplica(2)
		l.wantProblems(false, "no_quorum", "unconfirmed", "not_ready", "not_ready", "unreachable", "unreachable")
	})
}

// An editor passes on the status of a replica with changes.
type editor struct {
	pbftv1.UnimplementedAdminServiceServer
	replica pbftv1.AdminServiceClient
	edit    func(*pbftv1.GetStatusResponse)
}

func (e editor) GetStatus(ctx context.Context, in *pbftv1.GetStatusRequest) (*pbftv1.GetStatusResponse, error) {
	x, err := e.replica.GetStatus(ctx, in)
	if err == nil {
		e.edit(x)
	}
	return x, err
}

func TestThePageAndTheClientAgreeAboutLies(t *testing.T) {
	type status = pbftv1.GetStatusResponse
	for kind, edit := range map[string]func(*status){
		"equivocation": func(x *status) { x.Peers[0].Equivocations = uint64(x.GetIndex()) },
		"diverged":     func(x *status) { x.Checkpoint.Digest = []byte{byte(x.GetIndex() / 3)} },
		"ahead":        func(x *status) { x.LastExecuted += uint64(x.GetIndex()/3) << 40 },
		"behind":       func(x *status) { x.LastExecuted += uint64(min(x.GetIndex(), 1)) },
		"not_ready":    func(x *status) { x.StatusReason = strings.Repeat("\x1b[2J\n", int(x.GetIndex()/3)) },
	} {
		t.Run(kind, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				c := replicatest.Start(t, 4, "")
				o := pbftclient.FromConfig(c.Config)
				for i := range o.Replicas {
					ln, server := testport.Listen(t), grpc.NewServer()
					pbftv1.RegisterAdminServiceServer(server, editor{replica: pbftv1.NewAdminServiceClient(c.Conn(i)), edit: edit})
					go func() { _ = server.Serve(ln) }()
					t.Cleanup(server.Stop)
					o.Replicas[i] = ln.Addr().String()
				}
				newLab(t, c, func(page *Options) { page.Client = o }).wantProblems(kind == "equivocation", kind)
			})
		})
	}
}
