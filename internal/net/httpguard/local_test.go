package httpguard

import (
	"context"
	"net"
	"net/http"
	"testing"
)

func TestOnlyNamesThatNoOtherSiteControlsAreAccepted(t *testing.T) {
	// Each pair says whether the name is accepted on a loopback address, and whether it is on any other address.
	for host, want := range map[string][2]bool{
		"LocalHost.:80": {true, true}, "[::1]:80": {true, true}, "": {true, true}, "Own.example": {true, true},
		"rooted.example.:80": {true, true}, "a-container:80": {false, true}, "pbft.ns.svc.cluster.local": {false, true},
		"site.example": {}, "localhost.site.example": {}, "127.0.0.1.site.example": {}, "site.example..": {},
	} {
		for i, ip := range []net.IP{{127, 0, 0, 1}, {192, 0, 2, 1}} {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: ip})
			err := CheckHost((&http.Request{Host: host}).WithContext(ctx), []string{"own.example", "rooted.example."})
			if (err == nil) != want[i] {
				t.Errorf("%q at %v: got %v, want accepted to be %t", host, ip, err, want[i])
			}
		}
	}
}
