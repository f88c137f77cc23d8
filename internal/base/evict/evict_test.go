package evict

import (
	"net"
	"net/netip"
	"slices"
	"testing"
)

func TestThePartyThatHoldsTheMostIsEvicted(t *testing.T) {
	type claim = Claim[string]
	for _, c := range []struct {
		claims []claim
		want   claim
	}{
		{nil, claim{}},
		{[]claim{{"a", 0, 9}}, claim{}},
		{[]claim{{"a", 3, 9}, {"b", 2, 1}, {"b", 2, 2}, {"b", 0, 3}}, claim{"b", 2, 2}},
		{[]claim{{"a", 1, -2}, {"b", 1, -1}, {"c", 1, -3}}, claim{"b", 1, -1}},
	} {
		got, ok := Choose(slices.Values(c.claims), func(c claim) claim { return c })
		if got != c.want || ok != (c.want != claim{}) {
			t.Errorf("%v: got %v, %v, want %v", c.claims, got, ok, c.want)
		}
	}
}

func TestASourceIsWhatOneHostControls(t *testing.T) {
	for addr, want := range map[string]string{
		"192.0.2.1:80":          "192.0.2.1/32",
		"[::ffff:192.0.2.1]:80": "192.0.2.1/32",
		"[2001:db8::1:2]:80":    "2001:db8::/64",
		"[fe80::1%eth0]:80":     "fe80::/64",
	} {
		if got := Source(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr))); got.String() != want {
			t.Errorf("%s: got %s, want %s", addr, got, want)
		}
	}
	if got := Source(&net.UnixAddr{Name: "x"}); got.IsValid() {
		t.Errorf("the source of a Unix socket is %s, want the zero prefix", got)
	}
}
