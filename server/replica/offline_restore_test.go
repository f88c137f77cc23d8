package replica_test

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// tally answers each operation with the number of operations so far. It caches that number outside the state.
type tally struct{ count int }

func (a *tally) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		a.count++
		r.AddString(fmt.Sprint(a.count))
	}
	st.Put([]byte("count"), fmt.Append(nil, a.count))
}

// Restored implements statemachine.Restorer.
func (a *tally) Restored(_ uint64, st statemachine.State) (err error) {
	if v, ok := st.Get([]byte("count")); ok {
		_, err = fmt.Sscan(string(v), &a.count)
	}
	return err
}

// alone is a cluster of one replica that runs tally.
type alone struct {
	config *config.Config
	conn   *grpc.ClientConn
}

func startAlone(t *testing.T, c *config.Config) *alone {
	t.Helper()
	public, peer := testport.Listen(t), testport.Listen(t)
	r, err := replica.New(replica.Options{Config: c, StateMachine: &tally{}, PublicListener: public, PeerListener: peer,
		PeerAddrs: []string{peer.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient("passthrough:///"+public.Addr().String(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(testport.Dial))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	t.Cleanup(func() {
		_ = conn.Close()
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return &alone{c, conn}
}

func (a *alone) submit(t *testing.T, number uint64) string {
	t.Helper()
	r, err := pbftv1.NewClientServiceClient(a.conn).Submit(t.Context(),
		&pbftv1.SubmitRequest{Client: "a", Number: number, Op: []byte("x")}, grpc.WaitForReady(true))
	if err != nil {
		t.Fatal(err)
	}
	return string(r.GetResult())
}

// A custom application receives the restored state, and rebuilds its caches from it.
func TestAnApplicationOfAProgramMovesToANewCluster(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		parse := func(extra string) *config.Config {
			t.Helper()
			c, err := config.Parse("test",
				[]byte("nodes: [{host: localhost, port: 1}]\nstate_machine: tally\nrules_version: 0\n"+extra))
			if err != nil {
				t.Fatal(err)
			}
			c.DataDir = filepath.Join(t.TempDir(), "data")
			return c
		}
		old := startAlone(t, parse(""))
		for k := range uint64(3) {
			old.submit(t, k)
		}
		admin := pbftv1.NewBackupServiceClient(old.conn)
		at, err := admin.PrepareBackup(t.Context(), &pbftv1.PrepareBackupRequest{})
		if err != nil {
			t.Fatal(err)
		}
		from, err := admin.ReadBackup(t.Context(), &pbftv1.ReadBackupRequest{N: at.GetN()})
		var file []byte
		for err == nil {
			var part *pbftv1.ReadBackupResponse
			part, err = from.Recv()
			file = append(file, part.GetData()...)
		}
		settings := "epoch: 1\ncluster_id: " + strings.Repeat("ab", 32) + "\n"
		for _, test := range []struct{ settings, want string }{
			{"epoch: 1\n", "set cluster_id to 64 random hexadecimal digits"},
			{settings[len("epoch: 1\n"):], "write epoch: 1"},
			{settings + "durability: memory\n", "can only be restored to disk"},
			{settings + "client_window: 64\n", "client_window is 64 in the new configuration, but 1024 in the backup"},
		} {
			if _, err := replica.Restore(replica.RestoreOptions{Backup: bytes.NewReader(file), From: old.config,
				Config: parse(test.settings), KeyFiles: map[int]string{0: ""}}); err == nil ||
				!strings.Contains(err.Error(), test.want) {
				t.Errorf("%q: got error %v, want one that contains %q", test.settings, err, test.want)
			}
		}
		next := parse(settings)
		done, err := replica.Restore(replica.RestoreOptions{Backup: bytes.NewReader(file), From: old.config, Config: next,
			KeyFiles: map[int]string{0: ""}})
		if err != nil {
			t.Fatal(err)
		}
		var report bytes.Buffer
		if err := replica.Check(done.Replicas[0].Dir, &report); err != nil ||
			!strings.HasSuffix(report.String(), "log: none yet, epoch 1 begins with this state\n") {
			t.Errorf("Check of the new directory returned %v and printed %s, want a state without a log", err, &report)
		}
		next.Sealed = []string{done.Replicas[0].Vote}
		if got := startAlone(t, next).submit(t, 3); got != "4" {
			t.Errorf("the application counts %s, want 4", got)
		}
	})
}

func TestAReplicaServesFewBackupsAtATime(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 1, "")
		service := pbftv1.NewBackupServiceClient(c.Conn(0))
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		for range 2 { // these wait for a checkpoint that never comes
			if _, err := service.ReadBackup(ctx, &pbftv1.ReadBackupRequest{N: 1 << 40}); err != nil {
				t.Fatal(err)
			}
		}
		read := func() error {
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			s, err := service.ReadBackup(ctx, &pbftv1.ReadBackupRequest{N: 128})
			if err == nil {
				_, err = s.Recv()
			}
			return err
		}
		if _, err := service.PrepareBackup(ctx, &pbftv1.PrepareBackupRequest{}); err != nil {
			t.Fatal(err)
		}
		until(t, "a third backup is refused", func() bool {
			err := read()
			return err != nil && strings.Contains(err.Error(), "replica 0 is already sending 2 backups: ask another replica")
		})
		stop()
		ctx = t.Context()
		until(t, "there is room again", func() bool { return read() == nil })
	})
}
