package gateway

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/pbft-go/pbft/config"
)

func TestTheHostThatIsCalledIsOnTheList(t *testing.T) {
	list := hosts{"hooks.mysite.example": true, "localhost": true}
	for raw, allowed := range map[string]bool{
		"http://HOOKS.MySite.example/reply":      true,
		"http://hooks.mys\u0130te.example/reply": false, // This would call hooks.xn--mysite-syd.example.
		"http://hooks.mys%C4%B0te.example/reply": false,
		"http://hoo\u212as.mysite.example/reply": false,
	} {
		if _, err := list.parse("reply_url", raw); (err == nil) != allowed {
			t.Errorf("%s: got %v, want an error only for hosts that are not on the list", raw, err)
		}
	}
}

func TestPagesOfOtherSitesGetNothingButHealth(t *testing.T) {
	p := start(t)
	for path, want := range map[string]int{"/v1/clients/7": 403, "/v1/status": 403, "/metrics": 403, "/healthz": 200} {
		if got := p.send(t, http.MethodGet, path, nil, "Sec-Fetch-Site", "cross-site"); got.status != want {
			t.Errorf("%s from another site: got %d, want %d", path, got.status, want)
		}
		r, _ := http.NewRequest(http.MethodGet, "http://"+p.addr+path, nil)
		r.Host = "rebound.example"
		r.Header.Set("Accept-Language", "en")
		got, err := p.client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		got.Body.Close()
		if got.StatusCode != want {
			t.Errorf("%s under another host name: got %d, want %d", path, got.StatusCode, want)
		}
	}
}

func TestLoopbackMustBeListedUnlessTheClusterIsLocalAndHasNoKeys(t *testing.T) {
	local := []config.Node{{Host: "localhost"}, {Host: "127.0.0.1"}, {Host: "a.example", Removed: true}}
	for what, c := range map[string]config.Config{
		"nothing":        {Nodes: local},
		"the policy":     {Nodes: local, ReplyPolicy: config.ReplyListed},
		"clients' keys":  {Nodes: local, ClientAuth: config.Signature},
		"replicas' keys": {Nodes: []config.Node{{Host: "localhost", Key: "a key"}}},
		"another host":   {Nodes: []config.Node{{Host: "localhost"}, {Host: "a.example"}}},
		"a wildcard":     {Nodes: local, Listen: "0.0.0.0"},
	} {
		c.AllowReplyHosts = []string{"127.0.0.2"}
		for _, host := range []string{"localhost", "LOCALHOST", "127.0.0.1", "127.0.0.2", "::1", "::ffff:127.0.0.1"} {
			if got := replyHosts(&c).allows(host); got != (what == "nothing" || host == "127.0.0.2") {
				t.Errorf("with %s, allows(%q) is %t", what, host, got)
			}
		}
	}
}

func TestTheQueuesOfWebhooksAreBoundedInNumber(t *testing.T) {
	p := newPoster(0, nil)
	p.active = maxPosts // No worker is free, so nothing is sent.
	defer p.stop()
	for port := range maxPostHosts + 1 {
		p.add(post{url: &url.URL{Host: fmt.Sprint("localhost:", port+1)}})
	}
	if len(p.hosts) != maxPostHosts || p.dropped != 1 {
		t.Errorf("got %d queues and %d dropped replies, want %d and 1", len(p.hosts), p.dropped, maxPostHosts)
	}
}
