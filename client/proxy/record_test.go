//go:build !quick

package proxy

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/door"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

type logLine struct {
	Caller, Call, Status, Client string
	Number                       uint64
	Repeated                     bool
	MS                           *float64
}

// withLog runs a proxy with an access log. added returns the lines since it was last called.
func withLog(t *testing.T, needsUsers bool, test func(t *testing.T, r *running, added func() []logLine)) {
	withLogOf(t, "", needsUsers, test)
}

// withLogOf is like withLog, for a cluster with the given settings.
func withLogOf(t *testing.T, settings string, needsUsers bool, test func(*testing.T, *running, func() []logLine)) {
	file := filepath.Join(t.TempDir(), "access.log")
	adjust := func(t *testing.T, o *Options) {
		var err error
		o.AccessLog, err = door.OpenAccessLog(file, slog.Default())
		check(t, err)
		t.Cleanup(o.AccessLog.Close)
		if needsUsers {
			requireUsers(t, o)
		}
	}

	runProxy(t, setUp{routed: true, settings: allowReplies + settings, adjust: adjust}, func(t *testing.T, r *running) {
		test(t, r, func() (lines []logLine) {
			time.Sleep(time.Second)
			text, err := os.ReadFile(file)
			check(t, err)
			check(t, os.Truncate(file, 0))
			if strings.Contains(string(text), secret) || strings.Contains(string(text), "private") {
				t.Errorf("the log has a secret or a body: %s", text)
			}

			for line := range strings.Lines(string(text)) {
				lines = append(lines, logLine{})
				check(t, json.Unmarshal([]byte(line), &lines[len(lines)-1]))
			}
			return lines
		})
	})
}

// wantLine checks that there is just one line, and that it leads to the receipt of op, unless that is empty.
func (r *running) wantLine(t *testing.T, lines []logLine, want logLine, op string) {
	t.Helper()
	if len(lines) != 1 || lines[0].MS == nil {
		t.Fatalf("got %+v, want one line with a duration", lines)
	}

	got := lines[0]
	got.MS = nil
	if op != "" {
		session, err := r.AdminClient().Session(got.Client)
		check(t, err)
		receipt, err := session.Receipt(t.Context(), got.Number)
		if err != nil || string(receipt.Op) != op {
			t.Errorf("%+v leads to the receipt %+v and the error %v, want that of %q", got, receipt, err, op)
		}
		want.Client = got.Client
		want.Number = got.Number
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestEachCallHasOneLineThatLeadsToTheReceiptOfItsWrite(t *testing.T) {
	withLog(t, true, func(t *testing.T, r *running, added func() []logLine) {
		post := func(body string, want logLine, op string) {
			t.Helper()
			r.statusOf(t, "POST", "/request?private", body, "Authorization", asApp)
			r.wantLine(t, added(), want, op)
		}
		written := logLine{Caller: "app", Call: "POST /request", Status: "200"}
		post(`{"data":"private 1"}`, written, "private 1")
		post(`{"data":"private 2","id":[7,1]}`, written, "private 2")
		post(`{"data":"private 3","idempotency_key":"k"}`, written, "private 3")

		replies := testport.Listen(t)
		listener := &http.Server{Handler: http.NotFoundHandler(), ReadHeaderTimeout: time.Minute}
		go func() { _ = listener.Serve(replies) }()
		defer func() { _ = listener.Close() }()
		post(`{"data":"private 4","client_url":"http://`+replies.Addr().String()+`"}`, written, "private 4")

		written.Repeated = true
		post(`{"data":"private 3","idempotency_key":"k"}`, written, "private 3")

		_, err := pbftv1.NewClientServiceClient(r.conn).Submit(authorised(t.Context(), asApp),
			&pbftv1.SubmitRequest{Op: []byte("private 5")})
		check(t, err)
		submitted := logLine{Caller: "app", Call: pbftv1.ClientService_Submit_FullMethodName, Status: "OK"}
		r.wantLine(t, added(), submitted, "private 5")

		// The name of a stranger may be a password in the wrong place.
		r.statusOf(t, "GET", "/readyz", "")
		r.statusOf(t, "GET", "/", "", "Authorization", "Bearer "+secret+":app")
		r.wantLine(t, added(), logLine{Call: "GET /", Status: "401"}, "")
		_ = r.conn.Invoke(t.Context(), "/no.Such/Method", new(pbftv1.ReadRequest), new(pbftv1.ReadResponse))
		r.wantLine(t, added(), logLine{Call: "/no.Such/Method", Status: "UNAUTHENTICATED"}, "")

		metrics, _ := io.ReadAll(r.send(t, "GET", "/metrics", "", "Authorization", asApp).Body)
		for _, want := range []string{"pbft_proxy_access_log_lost_lines_total 0", "pbft_proxy_logins_failed_total 1"} {
			if !strings.Contains(string(metrics), want) {
				t.Errorf("the metrics lack %s", want)
			}
		}
	})
}

func TestTheLineOfARefusedWriteLeadsToItsReceipt(t *testing.T) {
	withLogOf(t, "state_machine: kv", false, func(t *testing.T, r *running, added func() []logLine) {
		const op = "cas private a b"
		for _, key := range []string{"", `,"idempotency_key":"k"`} {
			r.statusOf(t, "POST", "/request", `{"data":"`+op+`"`+key+`}`)
			r.wantLine(t, added(), logLine{Call: "POST /request", Status: "412"}, op)
		}

		_, _ = pbftv1.NewClientServiceClient(r.conn).Submit(t.Context(), &pbftv1.SubmitRequest{Op: []byte(op)})
		r.wantLine(t, added(), logLine{Call: pbftv1.ClientService_Submit_FullMethodName, Status: "FAILED_PRECONDITION"}, op)
	})
}
