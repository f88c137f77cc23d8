//go:build !quick

package command

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// A feedLine is one line of a feed.
type feedLine struct {
	Position, Next, Client string
	Op, Result             *string
	OpBase64               []byte `json:"op_base64"`
	Error                  struct{ Code string }
}

func nextFeedLine(t *testing.T, lines *bufio.Reader) (l feedLine) {
	t.Helper()
	text, err := lines.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(text, &l)
	}
	if err != nil {
		t.Fatalf("line %q: %v", text, err)
	}
	return l
}

func TestDumpFollowsTheLogAndResumes(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		if out := r.want(t, exitOK, "dump", "--json"); out != "" {
			t.Errorf("the dump of an empty log is %q, want no output", out)
		}
		r.want(t, exitOK, "submit", "grüße\x1b")
		out, in := io.Pipe()
		b, signals, ended := newTestbed(""), make(chan os.Signal, 1), make(chan int)
		b.signals, b.program.stdout = signals, in
		go func() { ended <- b.main([]string{"dump", "--follow", "-c", r.file}) }()
		lines := bufio.NewReader(out)
		first := nextFeedLine(t, lines)
		r.want(t, exitOK, "submit", "\xff")
		second := nextFeedLine(t, lines)
		if *first.Op != "grüße\x1b" || *first.Result != "0" || second.Op != nil || string(second.OpBase64) != "\xff" {
			t.Errorf("the lines are %+v and %+v, want the first operation as text and the second in base64", first, second)
		}
		signals <- syscall.SIGINT
		_ = out.Close()
		if code := <-ended; code != exitOK {
			t.Errorf("an interrupt gave exit code %d, want 0: %s", code, &b.stderr)
		}
		rest := r.want(t, exitOK, "dump", "--from", first.Next)
		if strings.Count(rest, "\n") != 1 || !strings.HasPrefix(rest, `{"position":"`+second.Position+`"`) {
			t.Errorf("from %s on, the log is %q, want only the second entry", first.Next, rest)
		}
		if out := r.want(t, exitUsage, "dump", "--from", "latest"); !strings.Contains(out, `such as 12.3, got "latest"`) {
			t.Errorf("a bad position printed %q, want an example of a valid one", out)
		}
	})
}

func TestDumpFollowsOnlyNewEntriesFromNow(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		r.want(t, exitOK, "submit", "old")
		r.wants(t, exitUsage, "together with --follow", "dump", "--from", "now")
		out, in := io.Pipe()
		b, signals, ended := newTestbed(""), make(chan os.Signal, 1), make(chan int)
		b.signals, b.program.stdout = signals, in
		go func() { ended <- b.main([]string{"dump", "-f", "--from", "now", "-c", r.file}) }()
		time.Sleep(time.Second) // The clock is simulated, so the command is following by then.
		r.want(t, exitOK, "submit", "new")
		if l := nextFeedLine(t, bufio.NewReader(out)); *l.Op != "new" {
			t.Errorf("the first operation is %q, want new", *l.Op)
		}
		signals <- syscall.SIGINT
		_ = out.Close()
		<-ended
	})
}

func TestTheProxyStreamsTheLogUntilItsKeyIsRevoked(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		web := filepath.Join(t.TempDir(), "web.pem")
		key, _, _ := strings.Cut(r.want(t, exitOK, "key", web), "\n")
		r.want(t, exitOK, "grant", "web", key, "--rights", "submit,read")
		addr, client := r.serveProxy(t, web), &http.Client{Transport: testport.Transport()}
		answer, err := client.Get("http://" + addr + "/v1/follow/log")
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		post(t, client, "http://"+addr+"/request", `{"id":[7,0],"data":"a"}`)
		lines := bufio.NewReader(answer.Body)
		if l := nextFeedLine(t, lines); l.Client != "web/7" || *l.Op != "a" || *l.Result != "0" {
			t.Errorf("the first line is %+v, want the operation a of client web/7", l)
		}

		conn, err := grpc.NewClient(wire.Target(addr),
			append(wire.DialOptions(maxMessage), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		stream, err := pbftv1.NewFollowServiceClient(conn).Follow(t.Context(), &pbftv1.FollowRequest{})
		var page *pbftv1.FollowResponse
		for err == nil && len(page.GetEntries()) == 0 {
			page, err = stream.Recv()
		}
		if err != nil || string(page.GetEntries()[0].GetValue()) != "0" {
			t.Errorf("Follow returned %v, %v; want an entry with the value 0", page, err)
		}

		r.want(t, exitOK, "revoke", "web")
		r.want(t, exitOK, "submit", "--client", "admin", "secret")
		if l := nextFeedLine(t, lines); l.Error.Code != "UNAVAILABLE" {
			t.Errorf("after the revocation, the next line is %+v, want UNAVAILABLE while the proxy looks for a key", l)
		}

		time.Sleep(time.Minute) // The clock is simulated.
		again, err := client.Get("http://" + addr + "/v1/follow/log")
		if err != nil {
			t.Fatal(err)
		}
		defer again.Body.Close()
		if again.StatusCode != http.StatusUnauthorized {
			t.Errorf("once the proxy has found no other key, a feed gets %s, want 401", again.Status)
		}
	})
}
