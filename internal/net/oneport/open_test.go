package oneport

import (
	"io"
	"net"
	"strings"
	"testing"
)

// TestStrangersMakeWay checks that a client with too many connections loses one of its own, and that an anonymous
// connection never displaces one that has an owner.
func TestStrangersMakeWay(t *testing.T) {
	o := open{max: 4, conns: map[*conn]struct{}{}, owners: map[string]int{}}
	closed := make(map[string]bool)
	add := func(name string) {
		owner := strings.TrimRight(name, "0123456789")
		if owner == "stranger" {
			owner = ""
		}
		o.add(&conn{raw: closing{f: func() { closed[name] = true }}, owner: owner, open: &o}, 2)
	}
	for _, step := range []struct{ come, closes string }{
		{"alice1", ""}, {"bob1", ""}, {"stranger1", ""}, {"stranger2", ""},
		{"stranger3", "stranger1"}, {"stranger4", "stranger2"}, // Only two slots are left for strangers.
		{"alice2", "stranger3"}, {"bob2", "stranger4"},
		{"alice3", "alice1"},       // Alice loses her own oldest connection.
		{"stranger5", "stranger5"}, // An anonymous connection cannot displace an owned one.
		{"carol1", "alice2"}, {"stranger6", "stranger6"},
	} {
		clear(closed)
		add(step.come)
		if step.come == "carol1" { // Alice and Bob have two each, so either may lose one.
			if len(closed) != 1 || closed["carol1"] {
				t.Errorf("adding %s closed %v, want one connection of another owner", step.come, closed)
			}
			continue
		}
		if want := step.closes; len(closed) > 1 || want != "" && !closed[want] || want == "" && len(closed) > 0 {
			t.Errorf("adding %s closed %v, want %q", step.come, closed, want)
		}
	}
	if len(o.conns) != 4 {
		t.Errorf("%d connections are open, want 4", len(o.conns))
	}
}

// closing is a connection that records when it is closed.
type closing struct {
	net.Conn
	f func()
}

func (c closing) Close() error {
	c.f()
	return io.EOF
}
