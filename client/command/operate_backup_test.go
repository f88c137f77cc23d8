//go:build !quick

package command

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// forger is a fake replica that relays a real replica's backup after tampering with it.
type forger struct {
	pbftv1.UnimplementedBackupServiceServer
	real  pbftv1.BackupServiceClient
	forge func([]byte) []byte
}

// PrepareBackup claims that every checkpoint is stable, so that the command asks this replica for the backup.
func (f *forger) PrepareBackup(
	ctx context.Context, r *pbftv1.PrepareBackupRequest,
) (*pbftv1.PrepareBackupResponse, error) {
	a, err := f.real.PrepareBackup(ctx, r)
	if err != nil {
		return nil, err
	}
	return &pbftv1.PrepareBackupResponse{N: a.GetN(), Stable: math.MaxInt64}, nil
}

func (f *forger) ReadBackup(
	r *pbftv1.ReadBackupRequest, to grpc.ServerStreamingServer[pbftv1.ReadBackupResponse],
) error {
	for stable := uint64(0); stable < r.GetN(); {
		a, err := f.real.PrepareBackup(to.Context(), &pbftv1.PrepareBackupRequest{N: r.GetN()})
		if err != nil {
			return err
		}
		stable = a.GetStable()
	}
	from, err := f.real.ReadBackup(to.Context(), r)
	if err != nil {
		return err
	}
	var all []byte
	for {
		part, err := from.Recv()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		all = append(all, part.GetData()...)
	}
	return to.Send(&pbftv1.ReadBackupResponse{Data: f.forge(all)})
}

// contents reads a backup, and returns the application's keys and values.
func (r *running) contents(t *testing.T, b []byte) map[string]string {
	t.Helper()
	in, err := backup.NewReader(bytes.NewReader(b), r.Config)
	values := map[string]string{}
	for err == nil {
		var p *backup.Piece
		if p, err = in.Next(); err == nil && p.Component == 1 {
			for entries := crypto.NewReader(p.Data); err == nil && entries.Len() > 0; err = entries.Err() {
				key := entries.Bytes()
				values[string(key)] = string(entries.Bytes())
			}
		}
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	return values
}

func TestABackupContainsEveryAnsweredRequest(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv")
		r.want(t, exitOK, "submit", "put colour green")
		file := filepath.Join(t.TempDir(), "state.pbft")
		if out := r.want(t, exitOK, "backup", file); !strings.HasPrefix(out, file+": the state after batch 128, of ") ||
			!strings.HasSuffix(out, "; 3 replicas signed it; it has the history of 128 batches\n") {
			t.Errorf("backup printed %q, want a summary with batch 128 and 3 signers", out)
		}
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if got := r.contents(t, b); len(got) != 1 || got["colour"] != "green" {
			t.Errorf("the backup holds %v, want colour=green", got)
		}
		if out := r.want(t, exitFailed, "backup", file); !strings.Contains(out, "already exists: name another file") {
			t.Errorf("a second backup to the same file printed %q, want a refusal", out)
		}
		piped := newTestbed("")
		piped.want(t, exitOK, "backup", "-", "-c", r.file)
		if got := r.contents(t, piped.stdout.Bytes()); got["colour"] != "green" {
			t.Errorf("the backup on standard output holds %v, want colour=green", got)
		}
	})
}

func TestAReplicaThatLiesInABackupIsNoticed(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv")
		r.want(t, exitOK, "submit", "put colour green")
		rewrite := func(b []byte) []byte { // changes a value, but keeps the checksums correct
			in, err := backup.NewReader(bytes.NewReader(b), r.Config)
			if err != nil {
				return nil
			}
			out := backup.AppendHeader(nil, in.Header)
			for {
				p, err := in.Next()
				if err != nil {
					return backup.AppendEnd(out)
				}
				out = backup.AppendPiece(out, &backup.Piece{
					Component: p.Component, Index: p.Index, Data: bytes.Replace(p.Data, []byte("green"), []byte("black"), 1),
				})
			}
		}
		for _, test := range []struct {
			name  string
			forge func([]byte) []byte
			want  string
		}{
			{"a byte", func(b []byte) []byte { b[len(b)/2] ^= 1; return b }, ": at byte "},
			{"a value", rewrite, "the keys and values hash to "},
			{"truncated to half", func(b []byte) []byte { return b[:len(b)/2] }, "it is cut short here"},
			{"nothing", func([]byte) []byte { return nil }, "it is not a backup"},
		} {
			liar := &forger{real: pbftv1.NewBackupServiceClient(r.Conn(0)), forge: test.forge}
			addr := serve(t, func(s *grpc.Server) { pbftv1.RegisterBackupServiceServer(s, liar) })
			dir := t.TempDir()
			file := filepath.Join(dir, "state.pbft")
			one := fmt.Sprintf("%s,%s,%s,%s", addr, r.Addr(1), r.Addr(2), r.Addr(3))
			if out := r.want(t, exitOK, "backup", file, "--replicas", one); !strings.Contains(out,
				"backup of replica 0 at "+addr) || !strings.Contains(out, test.want) {
				t.Errorf("%s: backup printed %q, want %q", test.name, out, test.want)
			}
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if got := r.contents(t, b); got["colour"] != "green" {
				t.Errorf("%s: the backup holds %v, want colour=green", test.name, got)
			}
			if files, _ := os.ReadDir(dir); len(files) != 1 {
				t.Errorf("%s: files were left behind: %v", test.name, files)
			}
		}
	})
}

func TestAFailedBackupLeavesNoFile(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv")
		r.want(t, exitOK, "submit", "put text "+strings.Repeat("long ", 100<<10)) // larger than the output buffer
		var addrs []string
		for i := range 4 {
			liar := &forger{real: pbftv1.NewBackupServiceClient(r.Conn(i)), forge: func(b []byte) []byte { return b[:len(b)-1] }}
			addrs = append(addrs, serve(t, func(s *grpc.Server) { pbftv1.RegisterBackupServiceServer(s, liar) }))
		}
		dir := t.TempDir()
		if out := r.want(t, exitFailed, "backup", filepath.Join(dir, "state.pbft"), "--replicas",
			strings.Join(addrs, ",")); strings.Count(out, "it is cut short here") != 4 {
			t.Errorf("backup printed %q, want a truncation error for each of the 4 replicas", out)
		}
		if files, _ := os.ReadDir(dir); len(files) > 0 {
			t.Errorf("files were left behind: %v", files)
		}
		piped := newTestbed("")
		piped.want(t, exitFailed, "backup", "-", "-c", r.file, "--replicas", strings.Join(addrs, ","))
		if piped.stdout.Len() > 0 {
			t.Errorf("standard output got %d bytes of a backup that failed", piped.stdout.Len())
		}
		b := newTestbed("")
		b.want(t, exitUsage, "backup", "x", "--replicas", strings.Join(addrs, ","))
		if !strings.Contains(b.stderr.String(), "name that file with -c") {
			t.Errorf("without a configuration, backup printed %q, want advice to use -c", b.stderr.String())
		}
	})
}

// After a replica has rejoined, the cluster's epoch differs from the one in the configuration file.
func TestABackupAfterAReplicaRejoined(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv")
		r.want(t, exitOK, "submit", "put colour green")
		r.StopReplica(3)
		r.Restart(3) // With durability: memory, it has lost its votes.
		r.WaitReady(3)
		if s := r.Status(3); s.GetEpoch() == 0 {
			t.Fatalf("replica 3 has rejoined in epoch %d, want a later epoch: %s", s.GetEpoch(), s.GetStatusReason())
		}
		r.want(t, exitOK, "submit", "put colour blue")
		file := filepath.Join(t.TempDir(), "state.pbft")
		r.want(t, exitOK, "backup", file)
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if out := r.restore(t, b).want(t, exitOK, "get", "colour"); out != "blue" {
			t.Errorf("the new cluster has the colour %q, want blue", out)
		}
	})
}

func TestTheSurvivorsOfAClusterStillServeItsLastCheckpoint(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv")
		r.want(t, exitOK, "submit", "put colour green")
		dir := t.TempDir()
		r.want(t, exitOK, "backup", filepath.Join(dir, "first")) // This creates a checkpoint.
		r.StopReplica(0)
		r.StopReplica(3)
		if out := r.want(t, exitFailed, "backup", filepath.Join(dir, "second")); !strings.Contains(out,
			"2 of 4 voters answer, and a backup needs 3") {
			t.Errorf("with two replicas left, backup printed %s, want an error about the quorum", out)
		}
		r.want(t, exitOK, "backup", "--stable", filepath.Join(dir, "second"))
		b, err := os.ReadFile(filepath.Join(dir, "second"))
		if err != nil {
			t.Fatal(err)
		}
		if got := r.contents(t, b); got["colour"] != "green" {
			t.Errorf("the backup holds %v, want colour=green", got)
		}
	})
}

func TestABackupNeedsTheReadRight(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		dir := t.TempDir()
		writer, file := filepath.Join(dir, "writer.pem"), filepath.Join(dir, "state.pbft")
		made := newTestbed("")
		made.want(t, exitOK, "key", writer)
		r.want(t, exitOK, "grant", "writer", "--rights", "submit", strings.TrimSpace(made.stdout.String()))
		if out := r.want(t, exitFailed, "backup", file, "--key", writer); !strings.Contains(out,
			`client "writer" has the rights submit, but this needs read`) {
			t.Errorf("backup printed %s, want an error that names the missing read right", out)
		}
		r.want(t, exitOK, "backup", file)
	})
}

// Clients keep writing while the backup is taken. The new cluster must continue from the backup, and must not execute
// any request twice.
func TestABackupBecomesANewCluster(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv\nckpt_interval: 16")
		first := r.want(t, exitOK, "submit", "--client", "7", "--number", "1", "put colour green")
		r.want(t, exitOK, "submit", "--client", "7", "--number", "2", "put colour blue")
		file := filepath.Join(t.TempDir(), "state.pbft")
		before := r.writeDuring(t, func() { r.want(t, exitOK, "backup", file) })

		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		has := r.contents(t, b)
		for w, count := range before {
			for k := range count {
				if has[fmt.Sprintf("%d/%d", w, k)] != "x" {
					t.Fatalf("put %d/%d was answered before the backup began, but is missing from it", w, k)
				}
			}
		}
		next := r.restore(t, b)
		if out := next.want(t, exitOK, "get", "0/5"); out != "x" {
			t.Errorf("a key of the old cluster has the value %q, want x", out)
		}
		if out := next.want(t, exitOK, "submit", "--client", "7", "--number", "1", "put colour green"); out != first {
			t.Errorf("repeating a request from the old cluster returned %q, want the original answer %q", out, first)
		}
		one := &pbftv1.SubmitRequest{Client: "7", Number: 2, Op: []byte("put colour blue")}
		if got, err := pbftv1.NewClientServiceClient(next.Conn(2)).Submit(t.Context(), one); err != nil ||
			string(got.GetResult()) != "OK" {
			t.Errorf("repeating another old request through Submit returned %v, %v; want OK", got, err)
		}
		next.want(t, exitReused, "submit", "--client", "7", "--number", "1", "put colour red")
		if out := next.want(t, exitOK, "get", "colour"); out != "blue" {
			t.Errorf("a request was executed twice: the colour is %q", out)
		}
		if out := next.want(t, exitOK, "submit", "--client", "7", "--number", "3", "put colour grey"); out != "OK" {
			t.Errorf("a request with the next number returned %q, want OK", out)
		}
		again := filepath.Join(t.TempDir(), "again.pbft")
		next.want(t, exitOK, "backup", again)
		if b, err = os.ReadFile(again); err != nil {
			t.Fatal(err)
		}
		// The restore has added its record of the rollback.
		if got := next.contents(t, b); got["colour"] != "grey" || len(got) != len(has)+1 {
			t.Errorf("a backup of the new cluster has %d keys and the colour %q, the first one had %d",
				len(got), got["colour"], len(has))
		}
	})
}

// writeDuring has three clients write keys before and while f runs. It returns how many of each client's requests had
// been answered before f was called.
func (r *running) writeDuring(t *testing.T, f func()) (before [3]int) {
	t.Helper()
	c, err := pbftclient.New(pbftclient.FromConfig(r.Config))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var answered [3]atomic.Int64
	for w := range answered {
		s, err := c.Session(fmt.Sprint("writer ", w))
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			for k := int64(0); ; k++ {
				if _, err := s.Submit(ctx, fmt.Appendf(nil, "put %d/%d x", w, k)); err != nil {
					return
				}
				answered[w].Store(k + 1)
			}
		})
	}
	for w := range answered {
		testport.Until(t, "each writer has 100 answers", func() bool { return answered[w].Load() >= 100 })
	}
	for w := range answered {
		before[w] = int(answered[w].Load())
	}
	f()
	stop()
	all.Wait()
	return before
}

// restore restores a backup into a new cluster with keys, and starts that cluster.
func (r *running) restore(t *testing.T, b []byte, bases ...string) *running {
	t.Helper()
	files, lines := replicatest.MakeKeys(t, 4)
	dir, keys := filepath.Join(t.TempDir(), "data"), map[int]string{}
	settings := fmt.Sprintf("state_machine: %s\ndurability: disk\nepoch: 1\ncluster_id: %x\nformer_ids: [%x]\n",
		r.Config.StateMachine, sha256.Sum256(r.Config.ClusterID[:]), r.Config.ClusterID[:])
	text := settings + "nodes:\n"
	for i, line := range lines {
		text += fmt.Sprintf("  - {host: localhost, port: %d%s}\n", 30000+i, line)
		keys[i] = files[i]
	}
	next, err := config.Parse("new", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	next.DataDir = dir
	restored, err := replica.Restore(replica.RestoreOptions{
		Backup: bytes.NewReader(b), Bases: bases, From: r.Config, Config: next, KeyFiles: keys,
	})
	if err != nil {
		t.Fatal(err)
	}
	settings += "sealed:\n"
	for _, s := range restored.Replicas {
		settings += "  - " + s.Vote + "\n"
	}
	n := &running{
		Cluster: replicatest.StartWith(t, dir, files, lines, settings), file: filepath.Join(t.TempDir(), "pbft.yaml"),
	}
	out, err := n.Config.YAML()
	if err == nil {
		err = os.WriteFile(n.file, out, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}
