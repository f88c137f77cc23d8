package gateway

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestASessionSurvivesJSONReadersThatUseFloatingPoint(t *testing.T) {
	p := start(t)
	for n := range 4 {
		a := p.send(t, "POST", "/v1/submit", strings.NewReader(fmt.Sprintf(`{"client":"js","number":%d,"op":"eA=="}`, n)))
		var read struct{ Session float64 }
		if err := json.Unmarshal([]byte(a.body), &read); err != nil || read.Session == 0 || read.Session > request.MaxNumber {
			t.Fatalf("got the session %v, want one between 1 and 2^53-1; error: %v; body: %s", read.Session, err, a.body)
		}
		session := fmt.Sprintf("%.0f", read.Session)
		o := p.send(t, "GET", fmt.Sprintf("/v1/clients/js/outcomes/%d?session=%s", n, session), nil)
		if o.field(t, "status") != "REPLY_STATUS_OK" || fmt.Sprint(o.field(t, "session")) != session {
			t.Errorf("got the outcome %s, want OK under the same session", o.body)
		}
		again := p.send(t, "POST", "/v1/submit",
			strings.NewReader(fmt.Sprintf(`{"client":"js","session":"%s","number":"%d","op":"eA=="}`, session, n)))
		if again.status != 200 || again.field(t, "result") != a.field(t, "result") {
			t.Errorf("the repeated request: got %d %s, want 200 with the same result", again.status, again.body)
		}
		out, err := pbftv1.NewClientServiceClient(p.dial(t)).GetOutcome(t.Context(),
			&pbftv1.GetOutcomeRequest{Client: "js", Number: uint64(n), Session: uint64(read.Session)})
		if err != nil || out.GetStatus() != pbftv1.ReplyStatus_REPLY_STATUS_OK {
			t.Errorf("the outcome over gRPC: got %v, %v; want OK", out, err)
		}
	}
	if o := p.send(t, "GET", "/v1/clients/js/outcomes/0?session=5", nil); o.field(t, "status") != "REPLY_STATUS_REJECTED" {
		t.Errorf("the outcome under another session: got %s, want REJECTED", o.body)
	}
}

func TestOutcomeIsAskedWithTheWholeSessionToo(t *testing.T) {
	p := start(t)
	c := pbftv1.NewClientServiceClient(p.dial(t))
	out, err := c.Submit(t.Context(), &pbftv1.SubmitRequest{Client: "a", Number: 1, Op: []byte("x")})
	whole := request.SessionOfData(p.server.cluster, []byte("x"))
	if err != nil || out.GetSession() != whole&request.MaxNumber {
		t.Fatalf("got %v, %v; want the session that is derived from the operation", out, err)
	}
	a := p.send(t, "GET", fmt.Sprintf("/v1/clients/a/outcomes/1?session=%d", whole), nil)
	if a.field(t, "status") != "REPLY_STATUS_OK" {
		t.Error(a.body)
	}
}

func TestTheAnswerIsAboutTheNamedClient(t *testing.T) {
	p := start(t)
	for i, c := range []struct{ id, path string }{
		{"x", "x"},
		{"x/outcomes/1", "x%2Foutcomes%2F1"},
		{"a/b", "a%2fb"},
		{"/", "%2F"},
		{"100%", "100%25"},
		{"%41", "%2541"},
		{"a%2Fb", "a%252Fb"},
		{"a b", "a%20b"},
		{"a+b", "a+b"},
		{"a:b:", "a:b:"},
		{"é€😀", "%C3%A9%E2%82%AC%F0%9F%98%80"},
		{"A", "%41"},
		{"a?b#c", "a%3Fb%23c"},
	} {
		b, err := json.Marshal(map[string]any{"client": c.id, "number": i, "op": []byte("x")})
		if err != nil {
			t.Fatal(err)
		}
		if a := p.send(t, "POST", "/v1/submit", bytes.NewReader(b)); a.status != 200 {
			t.Fatalf("submitting as client %q failed: %s", c.id, a.body)
		}
		a := p.send(t, "GET", "/v1/clients/"+c.path, nil)
		if a.status != 200 || a.field(t, "client") != c.id || fmt.Sprint(a.field(t, "next")) != fmt.Sprint(i+1) {
			t.Errorf("client info for %s: got %d %s, want 200 with that client's id and next number", c.path, a.status, a.body)
		}
		a = p.send(t, "GET", fmt.Sprintf("/v1/clients/%s/outcomes/%d", c.path, i), nil)
		if a.status != 200 || a.field(t, "client") != c.id || a.field(t, "status") != "REPLY_STATUS_OK" {
			t.Errorf("outcome for %s: got %d %s, want 200 with that client's id and OK", c.path, a.status, a.body)
		}
	}
	if a := p.send(t, "GET", "/v1/clients//outcomes/1", nil); a.status != 400 || !strings.Contains(a.body, "client") {
		t.Errorf("an empty client id: got %d %s, want 400", a.status, a.body)
	}
}

func TestDNSRebindingIsRefused(t *testing.T) {
	p := start(t, func(c *config.Config) { c.PublicHosts = []string{"pbft.example"} })
	ask := func(method, path, host string, header ...string) answered {
		t.Helper()
		r, err := http.NewRequest(method, "http://"+p.addr+path, strings.NewReader(`{"id":[1,1],"data":"x"}`))
		if err != nil {
			t.Fatal(err)
		}
		r.Host = host
		for i := 0; i+1 < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		resp, err := p.client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var b bytes.Buffer
		_, err = b.ReadFrom(resp.Body)
		return answered{resp.StatusCode, resp.Header, b.String() + fmt.Sprint(errors.Join(err))}
	}
	for _, c := range []struct {
		host string
		want int
	}{
		{"evil.example:30000", 403}, {"localhost.evil.example", 403}, {"127.0.0.1.evil.example", 403},
		{"LOCALHOST:30000", 200}, {"localhost.", 200}, {"[::1]:30000", 200}, {"10.0.0.7", 200},
		{"client.example", 200}, {"pbft.example:8080", 200},
	} {
		page := []string{"Origin", "http://" + c.host, "Sec-Fetch-Site", "same-origin"}
		a := ask("POST", "/request", c.host, page...)
		if a.status != c.want ||
			c.want == 403 && (!strings.Contains(a.body, c.host) || !strings.Contains(a.body, "public_hosts")) {
			t.Errorf("a browser's order at %s: got %d %s, want 403 with advice only for an unknown name",
				c.host, a.status, a.body)
		}
		if a := ask("POST", "/request", c.host); a.status != 200 {
			t.Errorf("a program that knows the replica as %s: got %d %s, want 200", c.host, a.status, a.body)
		}
		for _, path := range []string{"/v1/dump", "/v1/log", "/v1/clients/1", "/v1/status"} {
			if a := ask("GET", path, c.host, "Accept-Language", "en"); a.status != c.want {
				t.Errorf("a browser at %s reads %s: got %d, want 403 only for an unknown name", c.host, path, a.status)
			}
			for _, program := range [][]string{nil, {"Accept-Language", ""}, {"Sec-Fetch-Mode", "cors"}} {
				if a := ask("GET", path, c.host, program...); a.status != c.want {
					t.Errorf("%s at %s with the headers %q: got %d, want %d", path, c.host, program, a.status, c.want)
				}
			}
		}
		if a := ask("GET", "/healthz", c.host, "Accept-Language", "en"); a.status != 200 {
			t.Errorf("healthz at %s: got %d, want 200", c.host, a.status)
		}
	}
}

func TestSubmitTakesProtobufsOwnJSON(t *testing.T) {
	p := start(t)
	in := &pbftv1.SubmitRequest{Client: "c", Session: 1 << 60, Number: 7, Kind: pbftv1.RequestKind_REQUEST_KIND_OPERATION,
		Op: []byte("x"), ReplyUrl: "http://localhost:1/"}
	for i, o := range []protojson.MarshalOptions{{}, {EmitUnpopulated: true}, {UseEnumNumbers: true}} {
		in.Number = uint64(i)
		b, err := o.Marshal(in)
		if err != nil {
			t.Fatal(err)
		}
		if a := p.curl(t, "/v1/submit", string(b)); a.status != 200 ||
			fmt.Sprint(a.field(t, "session")) != fmt.Sprint(in.GetSession()) {
			t.Errorf("%s: got %d %s, want 200 with the same session", b, a.status, a.body)
		}
	}
}

func packed(t *testing.T, text string) string {
	t.Helper()
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err := z.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestBodiesInOtherForms(t *testing.T) {
	p := start(t)
	const order = `{"id":[1,1],"data":"x"}`
	whole := packed(t, order)
	for name, c := range map[string]struct {
		body, encoding string
		status         int
		want           string
	}{
		"byte-order mark":      {"\xef\xbb\xbf" + order, "", 200, "OK"},
		"UTF-16":               {"\xff\xfe{\x00}\x00", "", 400, "UTF-8"},
		"gzip":                 {whole, "gzip", 200, "OK"},
		"gzip without header":  {whole, "", 400, "Content-Encoding: gzip"},
		"header without gzip":  {order, "gzip", 400, "cannot be unpacked"},
		"gzip that ends early": {whole[:len(whole)-9], "gzip", 400, "cannot be unpacked"},
		"another encoding":     {order, "br", 415, "br"},
		"small body that expands to a large text": {packed(t, strings.Repeat(" ", 2<<20+1)), "gzip", 413, "2097152"},
	} {
		a := p.curl(t, "/request", c.body, "Content-Encoding", c.encoding)
		if a.status != c.status || !strings.Contains(a.body, c.want) {
			t.Errorf("%s: got the unexpected response %d %s", name, a.status, a.body)
		}
		if n := p.server.port.BodyBytes(); n != 0 {
			t.Errorf("%s: %d bytes of bodies are still counted", name, n)
		}
	}
}

func TestOnlyTransientErrorsAreRetried(t *testing.T) {
	p := start(t)
	p.locked(func() { p.ready = api.Permanent(errors.New("replica 2 is learner")) })
	for _, a := range []answered{p.curl(t, "/request", `{"id":[1,1],"data":"x"}`), p.send(t, "GET", "/readyz", nil)} {
		if a.status != 503 || a.header.Get("Retry-After") != "" || !strings.Contains(a.body, "ask another one") {
			t.Errorf("got %d, Retry-After %q, %s; want 503 without Retry-After", a.status, a.header.Get("Retry-After"), a.body)
		}
	}
}
