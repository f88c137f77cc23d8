package gateway

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestReadsOnAStream(t *testing.T) {
	p := start(t)
	c := p.session(t)
	c.send(wire.SessionRequest{
		Opens: []wire.Open{{Handle: 3, Client: "alice", Session: 1}},
		Reads: []wire.ReadQuery{{Handle: 3, ID: 7, Op: []byte("x")}, {Handle: 3, ID: 8, Op: []byte("x"), Digest: true},
			{Handle: 3, ID: 9, Op: []byte("write")}, {Handle: 4, ID: 10, Op: []byte("x")}},
	})
	got := map[uint64]wire.ReadAnswer{}
	for len(got) < 4 {
		c.receive()
		for _, a := range c.in.Reads {
			got[a.ID] = a
		}
		c.in = wire.SessionResponse{}
	}
	if a := got[7]; string(a.Result) != "read x" || a.Order || a.Handle != 3 {
		t.Errorf("a read of the result: got %+v, want \"read x\" under handle 3", a)
	}
	if a := got[8]; a.Digest != p.server.cluster.ValueDigest([]byte("read x")) || len(a.Result) > 0 {
		t.Errorf("a read of the digest: got %+v, want only the digest", a)
	}
	if !got[9].Order || !got[10].Order {
		t.Errorf("a write and a read without a session gave %+v and %+v, want both to be ordered", got[9], got[10])
	}
}

func TestTextReads(t *testing.T) {
	p := start(t)
	if a := p.curl(t, "/read", `{"data":"x"}`); strings.TrimSpace(a.body) != `{"status":"OK","result":"read x"}` {
		t.Errorf("got %d %s, want the result in text", a.status, a.body)
	}
	if a := p.curl(t, "/read", `{}`); a.status != 400 || !strings.Contains(a.body, "data: is missing") {
		t.Errorf("got %d %s, want to hear that data is missing", a.status, a.body)
	}
}

func TestJSONReads(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		p := start(t)
		for op, want := range map[string]string{ //maporder: each for itself
			"eA==":     `{"result":"cmVhZCB4"}`,     // The result is "read x".
			"d3JpdGU=": `{"result":"MTp3cml0ZQ=="}`, // The operation is ordered as batch 1.
		} {
			a := p.send(t, "POST", "/v1/read", strings.NewReader(`{"op":"`+op+`"}`))
			if a.status != 200 || strings.TrimSpace(a.body) != want {
				t.Errorf("%s: got %d %s, want %s", op, a.status, a.body, want)
			}
		}
	})
}
