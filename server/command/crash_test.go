//go:build !quick

package command

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// asServer is the environment variable that makes this test binary act as the server program.
const asServer = "PBFT_TEST_AS_SERVER"

// hangAfter limits each wait for a process. It only turns a hang into a failure.
const hangAfter = 3 * time.Minute

func TestMain(m *testing.M) {
	if os.Getenv(asServer) != "" {
		os.Exit(Main(cli.Names{Short: "server", Self: "server", Other: "client"}))
	}
	// Each start of the program allocates a gibibyte in order to request huge pages. That costs nothing in a new process,
	// but a heap that has been used before must be zeroed.
	if err := os.Setenv("GODEBUG", strings.TrimPrefix(os.Getenv("GODEBUG")+",disablethp=1", ",")); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// processes is a cluster of four replicas, each in its own process.
type processes struct {
	t     *testing.T
	dir   string
	ports []int
	cmds  []*exec.Cmd
}

func newProcesses(t *testing.T, more string) *processes {
	p := &processes{t: t, dir: t.TempDir(), cmds: make([]*exec.Cmd, 4)}
	var b strings.Builder
	b.WriteString("nodes:\n")
	for i := range 4 {
		p.ports = append(p.ports, testport.Reserve(t))
		fmt.Fprintf(&b, "  - {host: 127.0.0.1, port: %d, peer_port: %d}\n", p.ports[i], testport.Reserve(t))
	}
	if err := os.WriteFile(filepath.Join(p.dir, "pbft.yaml"), []byte(b.String()+more), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for i := range p.cmds {
			p.kill(i)
		}
	})
	for i := range 4 {
		p.start(i)
	}
	return p
}

func (p *processes) start(i int) {
	cmd := exec.CommandContext(p.t.Context(), os.Args[0], "-i", fmt.Sprint(i), "--log-level", "warn")
	cmd.Dir, cmd.Env = p.dir, append(os.Environ(), asServer+"=1")
	cmd.Stderr = &lines{t: p.t, name: fmt.Sprint("replica ", i, ": ")}
	if err := cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.cmds[i] = cmd
}

// kill sends SIGKILL to a replica and waits for it to exit.
func (p *processes) kill(i int) {
	if p.cmds[i] != nil {
		_ = p.cmds[i].Process.Kill()
		_ = p.cmds[i].Wait()
		p.cmds[i] = nil
	}
}

// order submits a request to replica i, retrying while the cluster starts. It returns the number of the request's
// batch.
func (p *processes) order(i, number int, data string) uint64 {
	p.t.Helper()
	body := fmt.Sprintf(`{"id":[7,%d],"data":%q}`, number, data)
	for range 3000 { // no pause is needed, because each attempt waits for the server
		r, err := http.Post(fmt.Sprintf("http://127.0.0.1:%d/request", p.ports[i]), "application/json",
			strings.NewReader(body))
		if err != nil {
			p.awaitReady(i) // The replica was not listening yet.
			continue
		}
		text, _ := io.ReadAll(r.Body)
		_ = r.Body.Close()
		var answer struct {
			Status string
			Seq    uint64
		}
		if r.StatusCode == http.StatusOK && json.Unmarshal(text, &answer) == nil {
			return answer.Seq
		}
		if r.StatusCode < 500 && r.StatusCode != http.StatusTooManyRequests {
			p.t.Fatalf("%s: %d %s", body, r.StatusCode, text)
		}
		p.awaitReady(i)
	}
	p.t.Fatalf("request %d was not answered", number)
	return 0
}

// awaitReady waits until a replica's health service reports SERVING.
func (p *processes) awaitReady(i int) {
	ctx, cancel := context.WithTimeout(p.t.Context(), hangAfter)
	defer cancel()
	conn, err := grpc.NewClient(fmt.Sprint("127.0.0.1:", p.ports[i]),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.5,
			MaxDelay: 100 * time.Millisecond}}))
	if err != nil {
		p.t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	for ctx.Err() == nil { // start a new watch if the connection breaks
		var w grpc.ServerStreamingClient[healthv1.HealthCheckResponse]
		w, err = healthv1.NewHealthClient(conn).Watch(ctx, &healthv1.HealthCheckRequest{}, grpc.WaitForReady(true))
		for err == nil {
			var r *healthv1.HealthCheckResponse
			if r, err = w.Recv(); err == nil && r.GetStatus() == healthv1.HealthCheckResponse_SERVING {
				return
			}
		}
	}
	p.t.Fatalf("replica %d did not become ready: %v", i, err)
}

// lines copies the log of a process to the test's log.
type lines struct {
	t    *testing.T
	name string
}

// Write implements io.Writer.
func (l *lines) Write(b []byte) (int, error) {
	for line := range bytes.Lines(b) {
		l.t.Log(l.name + string(bytes.TrimRight(line, "\n")))
	}
	return len(b), nil
}

const rounds, perRound = 5, 8 // rounds of killing, and requests per round

// TestKillingAllReplicasAtOnceLosesNothing kills replicas without warning, sometimes all
// four, between acknowledged requests. All replicas must then have each request once,
// in the same order.
func TestKillingAllReplicasAtOnceLosesNothing(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	p := newProcesses(t, "ckpt_interval: 4\nview_change_timeout: 1\nsync_interval: 0.1\n")
	rng := rand.New(rand.NewPCG(8, 8))
	number := 0
	for round := range rounds {
		for range perRound {
			p.order(rng.IntN(4), number, fmt.Sprint("op ", number))
			number++
		}
		for i := range 4 {
			if round%2 == 0 || rng.IntN(2) == 0 {
				p.kill(i)
			}
		}
		for i := range 4 {
			if p.cmds[i] == nil {
				p.start(i)
			}
		}
	}
	p.order(0, number, "the last one")
	for i := range 4 {
		p.awaitReady(i)
		p.order(i, number, "the last one") // the repeated answer shows that this replica has executed it
	}
	for i := range 4 {
		p.kill(i)
	}
	var dumps []string
	for i := range 4 {
		var out bytes.Buffer
		cmd := exec.CommandContext(t.Context(), os.Args[0], "check", filepath.Join(p.dir, "data", fmt.Sprint(i)))
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), asServer+"=1"), &out, &out
		if err := cmd.Run(); err != nil {
			t.Errorf("check of replica %d: %v\n%s", i, err, out.String())
		}
		t.Log(out.String())
	}
	for i := range 4 {
		p.start(i)
	}
	for i := range 4 {
		p.awaitReady(i)
		dumps = append(dumps, p.settled(i))
	}
	for i := range dumps {
		if dumps[i] != dumps[0] {
			t.Errorf("replica %d holds %s, but replica 0 holds %s", i, dumps[i], dumps[0])
		}
	}
	for k := range number {
		if n := strings.Count(dumps[0], fmt.Sprintf("[7,%d]", k)); n != 1 {
			t.Errorf("request %d is in the history %d times, want once", k, n)
		}
	}
}

// settled waits until a replica has executed the last request, and returns its dump.
func (p *processes) settled(i int) (dump string) {
	for deadline := time.Now().Add(hangAfter); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		dump = p.dump(i)
		if strings.Contains(dump, fmt.Sprintf("[7,%d]", rounds*perRound)) {
			return dump
		}
	}
	p.t.Fatalf("replica %d did not execute the last request: %s", i, dump)
	return dump
}

// dump lists the executed requests of a replica.
func (p *processes) dump(i int) string {
	r, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/v1/dump", p.ports[i]))
	if err != nil {
		p.t.Fatal(err)
	}
	defer r.Body.Close()
	var d struct {
		Entries []struct {
			Client string
			Number json.Number
			N      json.Number
		}
		Next json.Number
	}
	if err := json.NewDecoder(r.Body).Decode(&d); err != nil || d.Next != "" && d.Next != "0" {
		p.t.Fatalf("dump of replica %d: %v, next %s", i, err, d.Next)
	}
	var b strings.Builder
	for _, e := range d.Entries {
		fmt.Fprintf(&b, "%s:[%s,%s] ", e.N, e.Client, e.Number)
	}
	return b.String()
}
