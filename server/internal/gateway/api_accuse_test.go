package gateway

import (
	"net"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

func TestWithoutKeysOnlyTheReplicasHostMayAccuse(t *testing.T) {
	addr := func(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip)} }
	for from, want := range map[string]bool{"127.0.0.1": true, "::1": true, "192.0.2.1": true, "192.0.2.2": false} {
		ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: addr(from), LocalAddr: addr("192.0.2.1")})
		_, err := handlers{Server: &Server{backend: bareMember{}}}.Accuse(ctx, nil)
		if got := status.Code(err) != codes.PermissionDenied; got != want {
			t.Errorf("a call from %s is admitted: %t, want %t (%v)", from, got, want, err)
		}
	}
}
