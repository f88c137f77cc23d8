package replica_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
)

// These environment variables make the test binary run one replica. That saves the quick tests from linking pbftd.
const (
	childConfig = "PBFT_TEST_REPLICA_CONFIG"
	childIndex  = "PBFT_TEST_REPLICA_INDEX"
)

func TestEveryEntranceAnswersBeforeAndAfterThePrimaryIsKilled(t *testing.T) {
	if os.Getenv(childConfig) != "" {
		serveAsChild(t)
		return
	}

	skipIfShort(t)
	t.Parallel()
	p := startProcesses(t)
	replies := newListener(t)

	// Each round returns the results of its gRPC call and of its /request.
	var want []string
	round := func(at int, number uint64, running int) [2]string {
		ops := []string{fmt.Sprint("grpc ", number), fmt.Sprint("request ", number), fmt.Sprint("reply ", number)}
		want = append(want, ops...)
		results := [2]string{p.submit(at, number, ops[0]), p.request(at, number, ops[1])}

		id := [2]uint64{2, number}
		p.post(at, oldRequest(replies, id, 1, ops[2]))
		replies.wait(t, id, 1, ops[2], running)
		return results
	}

	for i := range p.nodes {
		p.awaitReady(i)
	}
	before := round(1, 0, 4)

	primary := p.primary()
	p.kill(primary)
	survivor := (primary + 2) % 4
	round(survivor, 1, 3)

	retried := [2]string{p.submit(survivor, 0, want[0]), p.request(survivor, 0, want[1])}
	if retried != before || slices.Contains(before[:], "") {
		t.Errorf("the retries have the results %q, and the first calls had %q", retried, before)
	}
	if got := p.executed(survivor); !slices.Equal(got, want) {
		t.Errorf("the log has %q, want %q", got, want)
	}
}

// serveAsChild runs a replica until its standard input ends, so that it never outlives the test.
func serveAsChild(t *testing.T) {
	cfg, err := config.Load(os.Getenv(childConfig))
	if err != nil {
		t.Fatal(err)
	}
	index, err := strconv.Atoi(os.Getenv(childIndex))
	if err != nil {
		t.Fatal(err)
	}

	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	r, err := replica.New(replica.Options{Config: cfg, Index: index, Logger: logger.With("replica", index)})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	if err := r.Run(ctx); err != nil {
		t.Fatal(err)
	}
}

// processes is a cluster without keys whose four replicas each have a process, a disk and real ports.
type processes struct {
	t     *testing.T
	nodes []process
}

type process struct {
	addr string
	cmd  *exec.Cmd
	conn *grpc.ClientConn
}

func startProcesses(t *testing.T) *processes {
	p := &processes{t: t, nodes: make([]process, 4)}
	dir := t.TempDir()
	file := filepath.Join(dir, "pbft.yaml")

	text := patientPosts + "nodes:\n"
	for i := range p.nodes {
		port := testport.Reserve(t)
		p.nodes[i].addr = testport.Addr(port)
		text += fmt.Sprintf("  - {host: 127.0.0.1, port: %d, peer_port: %d}\n", port, testport.Reserve(t))
	}
	p.must(os.WriteFile(file, []byte(text), 0o600))

	program, err := os.Executable()
	p.must(err)
	for i := range p.nodes {
		n := &p.nodes[i]
		n.cmd = exec.Command(program, "-test.run=^"+t.Name()+"$")
		n.cmd.Dir = dir
		n.cmd.Env = append(os.Environ(), childConfig+"="+file, fmt.Sprint(childIndex, "=", i))
		n.cmd.Stdout = t.Output()
		n.cmd.Stderr = n.cmd.Stdout

		_, err = n.cmd.StdinPipe()
		p.must(err)
		p.must(n.cmd.Start())
		t.Cleanup(func() { p.kill(i) })

		n.conn, err = grpc.NewClient("passthrough:///"+n.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		p.must(err)
		t.Cleanup(func() { _ = n.conn.Close() })
	}
	return p
}

func (p *processes) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// kill ends a replica without letting it hand anything over. Killing it again does nothing.
func (p *processes) kill(i int) {
	_ = p.nodes[i].cmd.Process.Kill()
	_ = p.nodes[i].cmd.Wait()
}

func (p *processes) awaitReady(i int) {
	testport.Until(p.t, fmt.Sprint("replica ", i, " is ready"), func() bool {
		response, err := web.Get("http://" + p.nodes[i].addr + "/readyz")
		if err != nil {
			return false
		}
		defer response.Body.Close()
		return response.StatusCode == http.StatusOK
	})
}

func (p *processes) primary() int {
	s, err := pbftv1.NewAdminServiceClient(p.nodes[0].conn).GetStatus(p.t.Context(), &pbftv1.GetStatusRequest{})
	p.must(err)
	return int(s.GetPrimary())
}

// submit writes through gRPC, and repeats the call while its outcome is unknown.
func (p *processes) submit(at int, number uint64, op string) (result string) {
	client := pbftv1.NewClientServiceClient(p.nodes[at].conn)
	testport.Until(p.t, op+" is answered", func() bool {
		r, err := client.Submit(p.t.Context(), &pbftv1.SubmitRequest{Client: "grpc", Number: number, Op: []byte(op)})
		if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded {
			return false
		}

		p.must(err)
		result = string(r.GetResult())
		return true
	})
	return result
}

// request is like submit, for /request.
func (p *processes) request(at int, number uint64, op string) string {
	result, _ := p.post(at, fmt.Sprintf(`{"id":[1,%d],"data":%q}`, number, op))["result"].(string)
	return result
}

func (p *processes) post(at int, body string) (answer map[string]any) {
	var code int
	testport.Until(p.t, body+" is answered", func() bool {
		code, answer = post(p.t, "http://"+p.nodes[at].addr+"/request", body)
		return code != http.StatusServiceUnavailable && code != http.StatusGatewayTimeout
	})
	if code != http.StatusOK {
		p.t.Fatalf("%s gets the status %d: %v", body, code, answer)
	}
	return answer
}

// executed returns the operations in a replica's log.
func (p *processes) executed(at int) (ops []string) {
	dump, err := pbftv1.NewAdminServiceClient(p.nodes[at].conn).Dump(p.t.Context(), &pbftv1.DumpRequest{From: 1})
	p.must(err)

	for _, entry := range dump.GetEntries() {
		ops = append(ops, string(entry.GetOp()))
	}
	return ops
}
