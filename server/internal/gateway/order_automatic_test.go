package gateway

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

func smallWindow(c *config.Config) { c.ClientWindow = 64 }

func (p *port) wantExecutions(t *testing.T, want int) {
	t.Helper()
	p.locked(func() {
		if len(p.table) != want {
			t.Errorf("%d requests were executed, want %d", len(p.table), want)
		}
	})
}

func (a answered) want(t *testing.T, code int, parts ...string) {
	t.Helper()
	for _, part := range append(parts, "") {
		if a.status != code || !strings.Contains(a.body, part) {
			t.Errorf("got %d %s, want %d with %q", a.status, a.body, code, part)
			return
		}
	}
}

var unnumbered = map[string]string{"/request": `{"data":"hi"}`, "/v1/submit": `{"op":"aGk="}`}

func TestEveryCallWithoutANumberIsOneWrite(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		p := start(t, smallWindow)

		// The callers share a quota, so they must not see its refusals.
		offers := 0
		p.admit = func(request.GroupView) consensus.Reason {
			if offers++; offers%3 == 0 {
				return consensus.ClientQuota
			}
			return consensus.OK
		}

		var calls sync.WaitGroup
		for range 100 {
			for path, body := range unnumbered {
				calls.Go(func() { p.curl(t, path, body).want(t, 200) })
			}
		}
		calls.Wait()
		p.wantExecutions(t, 200)
	})
}

func TestPartOfAnIdentityIsNotReplaced(t *testing.T) {
	p := start(t)
	for _, body := range []string{`{}`, `{"op":"aGk=","number":1}`, `{"op":"aGk=","session":1}`} {
		p.curl(t, "/v1/submit", body).want(t, 400)
	}
	p.curl(t, "/request", `{"data":"hi","session":1}`).want(t, 400)

	for range 2 {
		p.curl(t, "/v1/submit", `{"client":"a","op":"aGk="}`).want(t, 200, `"number":0`)
	}
	p.wantExecutions(t, 1)
}

// wantNoInvitation checks the answer to an unnamed write whose outcome is unknown.
func (a answered) wantNoInvitation(t *testing.T) {
	t.Helper()
	a.want(t, 424, `"code":"DEADLINE_EXCEEDED"`, "OUTCOME_UNKNOWN", `"retry":{`)
	if a.header.Get("Retry-After") != "" || strings.Contains(a.body, api.SendAgain) {
		t.Errorf("%v %s invites a second write", a.header, a.body)
	}
}

func TestAnInterruptedWriteWithoutANameInvitesNoRepeat(t *testing.T) {
	for path, body := range unnumbered {
		for _, interrupt := range []func(*port, net.Conn){
			func(p *port, _ net.Conn) { p.server.port.EndCalls() },
			func(_ *port, conn net.Conn) { _ = conn.(*net.TCPConn).CloseWrite() }, // This cancels the call.
		} {
			p := start(t)
			p.locked(func() { p.stuck = true })
			conn, err := net.Dial("tcp", p.addr)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })

			const form = "POST %s HTTP/1.1\r\nHost: localhost\r\nGrpc-Timeout: 60S\r\nContent-Length: %d\r\n\r\n%s"
			fmt.Fprintf(conn, form, path, len(body), body)
			testport.Until(t, "the write is waiting", func() bool { return p.server.Waiting() == 1 })
			interrupt(p, conn)

			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatal(err)
			}
			text, _ := io.ReadAll(response.Body)
			response.Body.Close()
			answered{status: response.StatusCode, header: response.Header, body: string(text)}.wantNoInvitation(t)
		}
	}
}

func TestATimeoutComesEarlyAndCarriesTheRetry(t *testing.T) {
	for path, body := range unnumbered {
		testport.Simulate(t, func(t *testing.T) {
			p := start(t)
			p.replies = func(message.Reply, func(message.Reply)) {}

			began := time.Now()
			lost := p.curl(t, path, body, "Grpc-Timeout", "5S")
			lost.wantNoInvitation(t)
			if took := time.Since(began); took >= 5*time.Second {
				t.Errorf("got %s after %v, want it before the deadline", lost.body, took)
			}

			// This call names its request, so anybody may repeat it.
			retry, _ := json.Marshal(lost.field(t, "retry"))
			p.curl(t, path, string(retry)).want(t, 504, `"retry"`)

			p.locked(func() { p.replies = nil })
			p.curl(t, path, string(retry)).want(t, 200)
			p.wantExecutions(t, 1)
		})
	}
}

func TestAWriteThatLosesItsNumberGetsAnother(t *testing.T) {
	p := start(t)
	first := p.curl(t, "/v1/submit", `{"op":"aGk="}`)
	number, _ := first.field(t, "number").(json.Number).Int64()

	p.curl(t, "/request", fmt.Sprintf(`{"id":[%s,%d],"data":"hi"}`, first.field(t, "client"), number+1)).want(t, 200)
	p.curl(t, "/request", `{"data":"hi"}`).want(t, 200)
	p.wantExecutions(t, 3)
}

func TestFastCallsNeverCloseTheNumberOfASlowOne(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		s := start(t, smallWindow).server
		slow, _ := s.takeIdentity(t.Context())
		fast := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			next, err := s.takeIdentity(ctx)
			if err != nil {
				return err
			}

			if next.client == slow.client && next.number >= slow.number+64 {
				t.Fatalf("number %d closes %d", next.number, slow.number)
			}
			next.end(nil)
			return nil
		}

		var err error
		for err == nil {
			err = fast()
		}
		if status.Code(err) != codes.Unavailable || api.RetryDelay(status.Convert(err)) != time.Second {
			t.Errorf("a call that found no room got %v, want UNAVAILABLE and a pause of a second", err)
		}

		// The slow call times out, and its caller may retry at any time.
		slow.end(api.Unknown(context.DeadlineExceeded, slow.client, slow.number))
		for range 1000 {
			if err := fast(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestARestartedReplicaLeavesItsEarlierNumbersOpen(t *testing.T) {
	p := start(t)
	before := p.curl(t, "/v1/submit", `{"op":"aGk="}`)
	number, _ := before.field(t, "number").(json.Number).Int64()

	after, err := p.server.newDispenser().take(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if step := after.number - uint64(number); after.client != before.field(t, "client") || step < 200 || step > 512 {
		t.Errorf("got %+v after %s, want the same id and a moderate step", after, before.body)
	}
}

func TestALookUpSaysWhichRequestItDescribesAndWhetherThatIsFinal(t *testing.T) {
	p := start(t)
	p.curl(t, "/v1/submit", `{"client":"a","number":1,"session":7,"op":"b25l"}`).want(t, 200)

	for query, want := range map[string][]string{
		"1":                   {"STATUS_OK", `"number_only":true`},
		"1?session=7":         {"STATUS_OK", `"number_only":false`, `"final":true`},
		"1?op=b25l":           {"STATUS_OK", `"number_only":false`},
		"1?session=8":         {"STATUS_REJECTED", `"final":true`},
		"1?op=dHdv":           {"STATUS_REJECTED"},
		"1?session=7&op=dHdv": {"STATUS_REJECTED"},
		"2?session=7":         {"STATUS_NOT_EXECUTED", `"final":false`},
	} {
		p.send(t, "GET", "/v1/clients/a/outcomes/"+query, nil).want(t, 200, want...)
	}
}
