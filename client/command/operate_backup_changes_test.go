//go:build !quick

package command

import (
	"bytes"
	"context"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// verified takes a backup with the given flags, and returns the output of "backup verify" for it.
func (r *running) verified(t *testing.T, flags ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "state.pbft")
	r.want(t, exitOK, append([]string{"backup", file}, flags...)...)
	return r.want(t, exitOK, "backup", "verify", file)
}

func wantAll(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("the output lacks %q:\n%s", part, got)
		}
	}
}

func TestABackupWorksAfterEachChange(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "ckpt_interval: 4")
		wantAll(t, r.verified(t), "is valid", "in format 3", "0 keys of the application")

		r.want(t, exitOK, "submit", "--client", "admin", "put colour green")
		r.want(t, exitOK, "member", "set", "max_clients=20000")
		wantAll(t, r.verified(t, "--stable"), "epoch 0", "1 key of the application", "max_clients         20000")
		wantAll(t, r.verified(t), "epoch 1", "max_clients         20000")

		// The new replica never starts, so three of the four voters are a quorum.
		r.want(t, exitOK, "member", "add", freeAddr(t), keyFile(t, filepath.Join(t.TempDir(), "replica-4.pem")))
		r.StopReplica(3)
		wantAll(t, r.verified(t), "epoch 2", "lead by 2 proofs to the keys of replicas 0, 1, 2")

		r.want(t, exitOK, "submit", "--client", "admin", "put colour blue")
		r.StopReplica(2)
		began := time.Now()
		wantAll(t, r.want(t, exitFailed, "backup", filepath.Join(t.TempDir(), "x")), "2 of 4 voters answer", "--stable",
			"docs/recovery.md")
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("it took %v to notice that there is no quorum", took)
		}
		wantAll(t, r.verified(t, "--stable"), "warning: the backup lacks at least ", "pbftd recover seal")
	})
}

func TestASeriesContinuesAcrossAChangeOfKeys(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 4")
		mon, tue := filepath.Join(t.TempDir(), "mon"), filepath.Join(t.TempDir(), "tue")
		r.want(t, exitOK, "backup", mon)
		for i := range 3 {
			keyFile(t, r.Keys[i]+".next")
			r.want(t, exitOK, "member", "key", strconv.Itoa(i), "--write")
		}
		r.wants(t, exitOK, "begin a new series", "backup", "--since", mon, tue)
		r.wants(t, exitFailed, "pbft.yaml.old-1", "backup", "verify", tue, "--base", mon)
		b := newTestbed("")
		b.want(t, exitOK, "backup", "verify", tue, "--base", mon, "-c", r.file+".old-1")
		if got := b.stderr.String(); !strings.Contains(got, "retired") || strings.Contains(got, "current file") {
			t.Errorf("got %q, want a warning that does not lead back to the current file", got)
		}
	})
}

func TestVerifyRefusesADamagedBackup(t *testing.T) {
	const dir = "../../server/backup/testdata/"
	whole, err := os.ReadFile(dir + "version2.pbft")
	if err != nil {
		t.Fatal(err)
	}
	b := newTestbed(string(whole))
	b.want(t, exitOK, "backup", "verify", "-", "-c", dir+"version2-first.yaml")
	wantAll(t, b.stderr.String(), "keys that have since been retired (replicas 0, 1, 2)")

	b = newTestbed(string(whole[:len(whole)-1]))
	b.want(t, exitFailed, "backup", "verify", "-", "-c", dir+"version2-last.yaml")
	wantAll(t, b.stderr.String(), "it is cut short here")

	b = newTestbed("")
	b.want(t, exitUsage, "backup", "verify")
	wantAll(t, b.stderr.String(), "./verify")
}

// slowWriter calls wait before its first write.
type slowWriter struct {
	got  bytes.Buffer
	wait func()
}

func (w *slowWriter) Write(b []byte) (int, error) {
	if w.got.Len() == 0 {
		w.wait()
	}
	return w.got.Write(b)
}

func TestTheReaderOfABackupMayPause(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv\nckpt_interval: 4")
		r.want(t, exitOK, "submit", "put text "+strings.Repeat("long ", 100<<10))
		b, out := newTestbed(""), &slowWriter{wait: func() { time.Sleep(partTimeout + time.Second) }}
		b.program.stdout = out
		b.want(t, exitOK, "backup", "/dev/stdout", "-c", r.file)
		if len(r.contents(t, out.got.Bytes())) != 1 {
			t.Error("the backup lacks the key")
		}

		signals, ended := make(chan os.Signal, 1), make(chan struct{})
		defer close(ended)
		b = newTestbed("")
		b.signals = signals
		b.program.stdout = &slowWriter{wait: func() { signals <- syscall.SIGTERM; <-ended }}
		b.want(t, exitSignal+int(syscall.SIGTERM), "backup", "-", "-c", r.file)
		if strings.Contains(b.stderr.String(), "replica") {
			t.Errorf("a replica is blamed for a signal: %s", &b.stderr)
		}
	})
}

// boaster is a fake replica that claims to have the newest checkpoint, and sends whatever the test chooses as its
// backup.
type boaster struct {
	pbftv1.UnimplementedBackupServiceServer
	send func(grpc.ServerStreamingServer[pbftv1.ReadBackupResponse]) error
}

func (boaster) PrepareBackup(context.Context, *pbftv1.PrepareBackupRequest) (*pbftv1.PrepareBackupResponse, error) {
	return &pbftv1.PrepareBackupResponse{Stable: math.MaxInt64}, nil
}

func (b boaster) ReadBackup(
	_ *pbftv1.ReadBackupRequest, to grpc.ServerStreamingServer[pbftv1.ReadBackupResponse],
) error {
	return b.send(to)
}

func TestAReplicaCannotHoldBackAStableBackup(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv\nckpt_interval: 4")
		r.want(t, exitOK, "submit", "put colour green")
		old := r.Backup(1)
		r.want(t, exitOK, "submit", "put colour blue")
		r.verified(t) // This creates a checkpoint.

		type sender = func(grpc.ServerStreamingServer[pbftv1.ReadBackupResponse]) error
		for want, send := range map[string]sender{ //maporder: each by itself
			"it holds the state at": func(to grpc.ServerStreamingServer[pbftv1.ReadBackupResponse]) error {
				return to.Send(&pbftv1.ReadBackupResponse{Data: old})
			},
			"nothing arrived for": func(to grpc.ServerStreamingServer[pbftv1.ReadBackupResponse]) error {
				for to.Send(&pbftv1.ReadBackupResponse{}) == nil {
					select {
					case <-time.After(time.Second):
					case <-to.Context().Done():
					}
				}
				return io.EOF
			},
		} {
			addr := serve(t, func(s *grpc.Server) { pbftv1.RegisterBackupServiceServer(s, boaster{send: send}) })
			b := newTestbed("")
			b.want(t, exitOK, "backup", "--stable", "-", "-c", r.file, "--replicas",
				strings.Join([]string{addr, r.Addr(1), r.Addr(2), r.Addr(3)}, ","))
			wantAll(t, b.stderr.String(), want)
			if got := r.contents(t, b.stdout.Bytes())["colour"]; got != "blue" {
				t.Errorf("the backup has the colour %q, want blue", got)
			}
		}
	})
}

// TestABackupOfAnIdleClusterReplacesADeadPrimary begins an epoch whose first primary is down. No request is waiting, so
// only the backup command gives the other replicas a reason to replace that primary.
func TestABackupOfAnIdleClusterReplacesADeadPrimary(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 4\nview_change_timeout: 2")
		r.StopReplica(1)
		r.wants(t, exitOK, "epoch 1 begins", "member", "set", "max_clients=20000")
		if primary := r.Status(0).GetPrimary(); primary != 1 {
			t.Fatalf("replica %d is the primary, want the one that is down", primary)
		}
		wantAll(t, r.verified(t), "is valid", "epoch 1")
	})
}
