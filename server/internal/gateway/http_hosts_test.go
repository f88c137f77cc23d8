package gateway

import (
	"net"
	"net/http"
	"testing"

	"github.com/pbft-go/pbft/config"
)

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
		s, err := New(Options{Config: &c}, bareMember{})
		if err != nil {
			t.Fatal(err)
		}

		for _, host := range []string{"localhost", "LOCALHOST", "127.0.0.1", "127.0.0.2", "::1", "::ffff:127.0.0.1"} {
			got := s.port.CheckReplyURL("", "http://"+net.JoinHostPort(host, "1")) == nil
			if got != (what == "nothing" || host == "127.0.0.2") {
				t.Errorf("with %s, the host %q is allowed: %t", what, host, got)
			}
		}
	}
}
