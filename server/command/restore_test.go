//go:build !quick

package command

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// backedUp starts a cluster, submits a request if clients need no keys, and returns the names of a backup of the
// cluster and of its configuration file.
func backedUp(t *testing.T, start func(t testing.TB, n int, extra string) *replicatest.Cluster) (file, from string) {
	t.Helper()
	c := start(t, 4, "state_machine: kv\nclient_window: 256\n")
	if c.Admin == nil {
		put := &pbftv1.SubmitRequest{Client: "7", Number: 1, Op: []byte("put colour green")}
		if _, err := pbftv1.NewClientServiceClient(c.Conn(0)).Submit(t.Context(), put); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	file, from = filepath.Join(dir, "state.pbft"), filepath.Join(dir, "old.yaml")
	text, err := c.Config.YAML()
	if err == nil {
		err = os.WriteFile(from, text, 0o600)
	}
	if err == nil {
		err = os.WriteFile(file, c.Backup(1), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return file, from
}

// TestRestoreMakesAClusterThatRuns checks that replicas start with the backup's state from the files that restore
// writes.
func TestRestoreMakesAClusterThatRuns(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		file, from := backedUp(t, replicatest.Start)
		dir := filepath.Join(t.TempDir(), "new")
		b := newTestbed(0, untilEnd)
		if code := b.main([]string{"recover", "restore", file, dir, "--from", from}); code != exitOK {
			t.Fatalf("exit code %d: %s", code, b.stderr.String())
		}
		if out := b.stdout.String(); !strings.Contains(out,
			"Start it: go run ./server --all -c "+filepath.Join(dir, "pbft.yaml")) ||
			!strings.Contains(out, "The new cluster begins with the state after batch 128, of ") {
			t.Errorf("the output lacks the start command or the backup's summary: %s", out)
		}
		text, err := os.ReadFile(filepath.Join(dir, "pbft.yaml"))
		if err != nil {
			t.Fatal(err)
		}
		cfg, err := config.Parse("new", text)
		if err != nil || cfg.ClientWindow != 256 || cfg.DataDir != filepath.Join(dir, "data") {
			t.Fatalf("got error %v, want the backup's settings and a data_dir in the new directory:\n%s", err, text)
		}
		// Leave out the nodes, because the test's cluster uses different ports.
		settings, rest, _ := strings.Cut(string(text), "nodes:\n")
		settings += rest[strings.Index(rest, "epoch:"):]
		var files, lines []string
		for i, n := range cfg.Nodes {
			files, lines = append(files, keyFile(filepath.Join(dir, "pbft.yaml"), i)), append(lines, ", key: "+n.Key)
		}
		c := replicatest.StartWith(t, cfg.DataDir, files, lines, settings)
		for i, op := range []string{"put colour green", "get colour"} { // the old cluster already answered the first one
			r, err := pbftv1.NewClientServiceClient(c.Conn(i)).Submit(t.Context(),
				&pbftv1.SubmitRequest{Client: "7", Number: uint64(i + 1), Op: []byte(op)})
			if want := []string{"OK", "green"}[i]; err != nil || string(r.GetResult()) != want {
				t.Errorf("%s: %v, %v, want %s", op, r, err, want)
			}
		}
		wantReceiptsOnlyAfterTheBackup(t, c)
	})
}

// wantReceiptsOnlyAfterTheBackup checks the receipts of client 7, whose request 1 was executed before the backup.
func wantReceiptsOnlyAfterTheBackup(t *testing.T, c *replicatest.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s, err := c.Client("auditor").Session("7")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Receipt(ctx, 1); !errors.Is(err, pbftclient.ErrExpired) {
		t.Errorf("the receipt of a request before the backup: got %v, want ErrExpired", err)
	}
	if _, err := s.Receipt(ctx, 2); err != nil {
		t.Errorf("the receipt of a request after the backup: %v", err)
	}
}

func TestRestoreForHostsThatHaveKeys(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		file, from := backedUp(t, replicatest.StartSigned)
		dir := filepath.Join(t.TempDir(), "new")
		b := newTestbed(0, untilEnd)
		if code := b.main([]string{
			"recover", "restore", file, dir, "--from", from, "--hosts", "a.example,b.example,c.example,d.example",
		}); code != exitOK {
			t.Fatalf("exit code %d: %s", code, b.stderr.String())
		}
		cfg, err := config.Load(filepath.Join(dir, "pbft.yaml"))
		if err != nil || cfg.DataDir != "data" || len(cfg.Admins) != 2 || cfg.Nodes[3].Addr() != "d.example:30000" {
			t.Errorf("got %+v and error %v, want the given hosts, a relative data_dir and two administrators", cfg, err)
		}
	})
}

func must[T any](b T, err error) T {
	if err != nil {
		panic(err)
	}
	return b
}

func TestRestoreRefusesWhatItCannotProve(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		file, from := backedUp(t, replicatest.Start)
		whole := must(os.ReadFile(file))
		dir := t.TempDir()
		write := func(name string, b []byte) string {
			t.Helper()
			name = filepath.Join(dir, name)
			if err := os.WriteFile(name, b, 0o600); err != nil {
				t.Fatal(err)
			}
			return name
		}
		changed := append([]byte(nil), whole...)
		changed[len(changed)-30] ^= 1
		other := write("other.yaml", []byte("cluster_id: "+strings.Repeat("ab", 32)+
			"\nnodes: [{host: a, port: 1}, {host: b, port: 1}, {host: c, port: 1}, {host: d, port: 1}]\n"))
		next := filepath.Join(dir, "new")
		for _, test := range []struct {
			args []string
			code int
			want string
		}{
			{[]string{file, next, "--from", other}, exitFailed, "the configuration is for cluster abab"},
			{[]string{write("cut.pbft", whole[:1000]), next, "--from", from}, exitFailed,
				"cut.pbft: at byte 1000: it is cut short here; use another copy of it, or another backup"},
			{[]string{write("changed.pbft", changed), next, "--from", from}, exitFailed,
				"it was changed or damaged; use another copy of it"},
			{[]string{file, dir, "--from", from}, exitFailed, "name another directory"},
		} {
			b := newTestbed(0, untilEnd)
			if code := b.main(append([]string{"recover", "restore"}, test.args...)); code != test.code ||
				!strings.Contains(b.stderr.String(), test.want) {
				t.Errorf("%q: exit code %d, %q, want %q", test.args, code, b.stderr.String(), test.want)
			}
			if _, err := os.Stat(next); err == nil {
				t.Errorf("%q: the command left %s behind", test.args, next)
			}
		}
	})
}
