//go:build linux

package balancers

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// curlOutput runs curl, and returns what it has printed.
func (l *lab) curlOutput(args ...string) string {
	cmd := exec.CommandContext(l.ctx, "curl", append([]string{"-q", "--silent"}, args...)...)
	cmd.Env = []string{} // The calls must not go to an HTTP proxy.
	out, _ := cmd.Output()
	return string(out)
}

// checkTooLarge sends large bodies in each of the ways that curl has.
func (l *lab) checkTooLarge(port int, path, want string) {
	body := l.Path("body")
	url := "http://" + l.asUser(port) + path
	for _, size := range []int{5 << 20, 5 << 20, 5 << 20, 16 << 20} {
		l.must(os.WriteFile(body, bytes.Repeat([]byte(" "), size), 0o600))

		for _, header := range []string{"Expect: 100-continue", "Expect:", "Transfer-Encoding: chunked"} {
			got := l.curlOutput("-H", header, "--data-binary", "@"+body, "-w", "%{http_code}", url)
			if !strings.Contains(got, "too large") || !strings.HasSuffix(got, want) {
				l.t.Errorf("%d bytes with %q got %q, want %s and the reason", size, header, got, want)
			}
		}
	}
}

// checkAbandonedFeeds opens quiet feeds, and hangs up. The proxies must then close their ends too.
func (l *lab) checkAbandonedFeeds(port int, method, path, body string) {
	const followers = 40
	sockets := func() (n int) {
		for _, proxy := range l.proxies {
			open, err := testport.OpenFiles(proxy.Cmd.Process.Pid)
			l.must(err)
			n += open
		}
		return n
	}
	before := sockets()

	ctx, hangUp := context.WithCancel(l.ctx)
	defer hangUp()
	for range followers {
		request, err := http.NewRequestWithContext(ctx, method, "http://"+l.asUser(port)+path, strings.NewReader(body))
		l.must(err)
		feed, err := http.DefaultClient.Do(request)
		l.must(err)
		l.t.Cleanup(func() { feed.Body.Close() })
		if feed.StatusCode != http.StatusOK {
			l.t.Fatalf("a feed began with %s", feed.Status)
		}
	}

	hangUp()
	l.must(l.Await(l.ctx, func() error {
		if n := sockets() - before; n > followers/4 {
			return fmt.Errorf("the proxies still hold %d sockets for %d abandoned feeds", n, followers)
		}
		return nil
	}))
}

func TestLargeRequestsAreRefusedAndAbandonedFeedsClosed(t *testing.T) {
	behindEach(t, "log", func(l *lab) {
		l.checkTooLarge(jsonPort, "/v1/submit", "413")

		client := pbftv1.NewClientServiceClient(l.dial(grpcPort))
		for range 10 {
			_, err := client.Submit(l.ctx, &pbftv1.SubmitRequest{Op: make([]byte, 9<<20)})
			if status.Code(err) != codes.ResourceExhausted {
				l.t.Errorf("a large gRPC call got %v, want RESOURCE_EXHAUSTED", err)
			}
		}

		// The first entry makes the proxy respond at once.
		_, err := client.Submit(l.ctx, &pbftv1.SubmitRequest{Op: []byte("first")})
		l.must(err)
		l.checkAbandonedFeeds(jsonPort, http.MethodGet, "/v1/follow/log", "")
	})
}

func TestEtcdsJSONAPIRefusesLargeRequestsClosesAbandonedWatchesAndReusesNoConnection(t *testing.T) {
	behindEach(t, "etcd", func(l *lab) {
		l.checkTooLarge(etcdPort, "/v3/kv/put", "400") // This is etcd's status for a request that is too large.
		l.checkAbandonedFeeds(etcdPort, http.MethodPost, "/v3/watch", `{"create_request":{"key":"aw=="}}`)

		// curl repeats a request only if a connection that it has used before ends without an answer. Caddy always answers.
		if l.balancer == "caddy" {
			return
		}
		url := "http://" + l.at(etcdPort) + "/v3/kv/"
		got := l.curlOutput("-d", `{"key":"aw=="}`, "-w", "[%{http_code} %{num_connects}]", url+"range", url+"put")
		if strings.Count(got, "[200 1]") != 2 {
			l.t.Errorf("want a new connection for each of two calls, got %s", got)
		}
	})
}
