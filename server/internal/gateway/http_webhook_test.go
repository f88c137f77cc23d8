package gateway

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// listener collects what is POSTed to it.
type listener struct {
	*httptest.Server
	bodies chan string
}

func listen(t *testing.T) *listener {
	l := &listener{bodies: make(chan string, 2048)}
	l.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		if err != nil || r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("got a %s with Content-Type %q, want a POST of JSON; error: %v",
				r.Method, r.Header.Get("Content-Type"), err)
		}
		l.bodies <- r.URL.Path + " " + string(b)
	}))
	t.Cleanup(l.Close)
	return l
}

func TestReplyIsPostedWithTheRequestAsItWasSent(t *testing.T) {
	p := start(t)
	l := listen(t)
	p.locked(func() { p.info.View = 4 })
	body := fmt.Sprintf(`{"id":[1,7],"client_url":"%s/reply","timestamp":1795545436.8101048,"data":"<é> \u0001"}`, l.URL)
	p.curl(t, "/request", body)
	want := fmt.Sprintf(`/reply {"index":2,"view":4,"proposal":{"id":[1,7],"client_url":"%s/reply",`+
		`"timestamp":1795545436.8101048,"data":"<é> \u0001"},"type":"reply","seq":1,"status":"OK",`+
		`"result":"1:<é> \u0001"}`, l.URL)
	if got := <-l.bodies; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	// A retransmission has a new timestamp, which its reply echoes.
	p.curl(t, "/request", strings.Replace(body, "1795545436.8101048", "1800000000", 1))
	if got := <-l.bodies; got != strings.Replace(want, "1795545436.8101048", "1800000000", 1) {
		t.Errorf("the reply to the retransmission is %s, want the new timestamp", got)
	}
	// If the request has no timestamp, neither does the reply.
	p.curl(t, "/request", fmt.Sprintf(`{"id":[1,8],"client_url":"%s/reply","data":""}`, l.URL))
	want = fmt.Sprintf(`/reply {"index":2,"view":4,"proposal":{"id":[1,8],"client_url":"%s/reply","data":""},`+
		`"type":"reply","seq":3,"status":"OK","result":"3:"}`, l.URL)
	if got := <-l.bodies; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
