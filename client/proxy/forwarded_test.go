//go:build !quick

package proxy

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// allowReplies is the setting that lets replies reach the tests.
const allowReplies = "allow_reply_hosts: [127.0.0.1]\n"

// A mark is how a balancer shows that it has forwarded a call: with a header, or a line before the connection.
type mark struct{ header, line string }

func (m mark) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := testport.Dial(ctx, addr)
	if err == nil && m.line != "" {
		_, err = io.WriteString(conn, m.line)
	}
	return conn, err
}

// refusals asks for replies at a URL in each way, and reports which of them were refused.
func (m mark) refusals(t *testing.T, addr, url string) map[string]bool {
	refused := map[string]bool{}
	web := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return m.dial(ctx, addr)
	}}
	defer web.CloseIdleConnections()
	for _, more := range []string{"", `,"idempotency_key":"k"`, `,"id":[7,1]`} {
		body := strings.NewReader(`{"data":"a","client_url":"` + url + `"` + more + `}`)
		call, _ := http.NewRequest("POST", "http://"+addr+"/request", body)
		if m.header != "" {
			call.Header.Set(m.header, "")
		}
		response, err := web.RoundTrip(call)
		check(t, err)
		response.Body.Close()
		refused["JSON"+more] = response.StatusCode == http.StatusForbidden
	}

	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithContextDialer(m.dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	defer conn.Close()
	ctx := t.Context()
	if m.header != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, m.header, "192.0.2.7")
	}
	_, err = pbftv1.NewClientServiceClient(conn).Submit(ctx, &pbftv1.SubmitRequest{Op: []byte("a"), ReplyUrl: url})
	refused["gRPC"] = status.Code(err) == codes.PermissionDenied && strings.Contains(err.Error(), "not allowed")

	return refused
}

func TestAProxyPostsOnlyToListedHostsWhoeverCalls(t *testing.T) {
	marks := []mark{
		{}, {header: "X-Forwarded-For"},
		{line: "PROXY TCP4 192.0.2.7 127.0.0.1 50000 8001\r\n"}, {line: "PROXY UNKNOWN\r\n"},
	}
	for settings, binds := range map[string]bool{
		"reply_policy: listed": true, "reply_policy: loopback": true,
		"reply_policy: listed\nallow_reply_hosts: [127.0.0.1]": false,
	} {
		runProxy(t, setUp{settings: settings}, func(t *testing.T, r *running) {
			listener := testport.Listen(t)
			listener.Close() // The replies need not arrive.

			for _, m := range marks {
				for way, refused := range m.refusals(t, r.addr, "http://"+listener.Addr().String()+"/reply") {
					if refused != binds {
						t.Errorf("with %q and the mark %q, the refusal over %s is %v", settings, m, way, refused)
					}
				}
			}
		})
	}
}
