//go:build !quick

package command

import (
	"bytes"
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/backup"
)

// partTimeout is how long package pbftbackup waits for the next part of a backup.
const partTimeout = 20 * time.Second

// withFake starts a fake replica, and returns the flag that substitutes it for the given replica.
func (r *running) withFake(t *testing.T, replica int, register func(*grpc.Server)) string {
	all := addrsOf(r.Config)
	all[replica] = serve(t, register)
	return "--replicas=" + strings.Join(all, ",")
}

// impostor is a fake replica that reports whatever status the test chooses.
type impostor struct {
	pbftv1.UnimplementedAdminServiceServer
	status *pbftv1.GetStatusResponse
}

func (i impostor) GetStatus(context.Context, *pbftv1.GetStatusRequest) (*pbftv1.GetStatusResponse, error) {
	return i.status, nil
}

func TestOneReplicaCannotBlockACommand(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv")
		r.want(t, exitOK, "submit", "put colour green")
		for _, says := range []*pbftv1.GetStatusResponse{
			{Index: 3, Quorum: 99, StateMachine: "kv"},
			{Index: 3, Quorum: 3, StateMachine: "log"},
		} {
			liar := r.withFake(t, 3, func(s *grpc.Server) { pbftv1.RegisterAdminServiceServer(s, impostor{status: says}) })
			r.wants(t, exitOK, "one replica's own claim", "status", liar)
			r.wants(t, exitOK, "green", "get", "colour", liar)
		}
	})
}

func TestOneReplicaCannotSpoilABackup(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		type stream = grpc.ServerStreamingServer[pbftv1.ReadBackupResponse]
		r := startCluster(t, "state_machine: kv\nckpt_interval: 8\nmax_state_bytes: 1 MiB")
		r.want(t, exitOK, "submit", "put colour black")
		newest := r.Backup(1)
		in, err := backup.NewReader(bytes.NewReader(newest), r.Config)
		if err != nil {
			t.Fatal(err)
		}
		const most = 64
		var sent atomic.Int32
		for want, send := range map[string]func(stream) error{ //maporder: each by itself
			"more than max_state_bytes": func(to stream) error {
				junk := crypto.AppendBytes(crypto.AppendString(nil, "key"), make([]byte, 1<<20))
				err := to.Send(&pbftv1.ReadBackupResponse{Data: backup.AppendHeader(nil, in.Header)})
				for i := uint32(0); i < most && err == nil; i++ {
					piece := &backup.Piece{Component: message.Application, Index: i, Data: junk}
					err = to.Send(&pbftv1.ReadBackupResponse{Data: backup.AppendPiece(nil, piece)})
					sent.Add(1)
				}
				return err
			},
			"bytes arrived in": func(to stream) error {
				for i := 0; i < len(newest) && to.Send(&pbftv1.ReadBackupResponse{Data: newest[i : i+1]}) == nil; i++ {
					select {
					case <-time.After(partTimeout / 3):
					case <-to.Context().Done():
					}
				}
				return io.EOF
			},
		} {
			b := newTestbed("")
			liar := r.withFake(t, 1, func(s *grpc.Server) { pbftv1.RegisterBackupServiceServer(s, boaster{send: send}) })
			b.want(t, exitOK, "backup", "-", "-c", r.file, liar)
			wantAll(t, b.stderr.String(), want)
			if got := r.contents(t, b.stdout.Bytes())["colour"]; got != "black" {
				t.Errorf("the backup has the colour %q, want black", got)
			}
		}
		if sent.Load() == most {
			t.Errorf("max_state_bytes is 1 MiB, and the command has read all %d MiB that the replica sent", most)
		}
	})
}
