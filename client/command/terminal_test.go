//go:build !quick

package command

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// lineForger answers with errors that try to clear the screen and to add a line.
type lineForger struct {
	pbftv1.UnimplementedAdminServiceServer
}

var errForged = status.Error(codes.Internal, "no\x1b[2J\nforged line\u202e")

func (lineForger) Dump(context.Context, *pbftv1.DumpRequest) (*pbftv1.DumpResponse, error) {
	return nil, errForged
}

func (lineForger) GetStatus(context.Context, *pbftv1.GetStatusRequest) (*pbftv1.GetStatusResponse, error) {
	return nil, errForged
}

func TestErrorsOfAReplicaHaveNoControlCharacters(t *testing.T) {
	addr := serve(t, func(s *grpc.Server) { pbftv1.RegisterAdminServiceServer(s, lineForger{}) })
	for _, args := range [][]string{{"dump"}, {"dump", "--replica", "0"}, {"status"}} {
		b := newTestbed("")
		b.main(append(args, "--replicas", addr))
		out := b.stdout.String() + b.stderr.String()
		if strings.ContainsAny(out, "\x1b\u202e") || !strings.Contains(out, `\nforged line`) {
			t.Errorf("%q printed %q, want the control characters escaped", args, out)
		}
	}
}
