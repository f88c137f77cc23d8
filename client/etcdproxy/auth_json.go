package etcdproxy

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/gorilla/websocket"
	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
)

// A JSON request is authorised once it has become a gRPC call. This file carries its token and its address there.

const (
	bearer       = "Bearer"
	bearerPrefix = bearer + " "

	// addressField is the metadata that holds the address of a JSON caller. It is believed only on pipeNetwork, which
	// connects the JSON handlers to the gRPC server.
	addressField = "pbft-caller"
	pipeNetwork  = "bufconn"
)

// tokenOfRequest returns a request's token, from any of the places in which etcd accepts one, or "".
func tokenOfRequest(r *http.Request) string {
	h := r.Header
	token := cmp.Or(h.Get("Grpc-Metadata-Token"), h.Get("Authorization"), h.Get("Grpc-Metadata-Authorization"))
	if token != "" || !websocket.IsWebSocketUpgrade(r) {
		return strings.TrimPrefix(token, bearerPrefix)
	}

	// Many WebSocket libraries cannot set headers.
	if offered := websocket.Subprotocols(r); len(offered) == 2 && offered[0] == bearer {
		return offered[1]
	}
	if cookie, err := r.Cookie("token"); err == nil {
		return cookie.Value
	}
	return ""
}

// describeCaller returns the metadata for a request's gRPC call. It replaces whatever the caller has sent in the same
// fields.
func describeCaller(_ context.Context, r *http.Request) metadata.MD {
	// gRPC would fail the call with an internal error if its metadata were not printable ASCII.
	printable := func(c rune) rune {
		if c < ' ' || c > '~' {
			return '?'
		}
		return c
	}
	return metadata.Pairs(
		rpctypes.TokenFieldNameGRPC, strings.Map(printable, tokenOfRequest(r)),
		addressField, strings.Map(printable, r.RemoteAddr),
		door.HandoffField, door.CallOf(r.Context()).Handoff(),
	)
}

// isJSON reports whether a call has come from the JSON handlers.
func isJSON(ctx context.Context) bool {
	from, _ := peer.FromContext(ctx) // Every call has a peer.
	return from.Addr.Network() == pipeNetwork
}

// addressOf returns the address from which a call has reached the proxy.
func addressOf(ctx context.Context) net.Addr {
	from, _ := peer.FromContext(ctx) // Every call has a peer.
	given := metadata.ValueFromIncomingContext(ctx, addressField)
	if !isJSON(ctx) || len(given) == 0 {
		return from.Addr
	}

	address, err := netip.ParseAddrPort(given[0])
	if err != nil { // The caller uses a Unix socket.
		return from.Addr
	}
	return net.TCPAddrFromAddrPort(address)
}

func isAuthError(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) ||
		errors.Is(err, rpctypes.ErrGRPCAuthFailed)
}

// writeAuthError repeats an error's message in the field "error", as etcd did up to version 3.5. Clients from that time
// look only there to tell whether they must log in.
func writeAuthError(w http.ResponseWriter, err error) {
	s := status.Convert(err)
	if s.Code() == codes.Unauthenticated {
		w.Header().Set("WWW-Authenticate", bearer)
	}

	fields := map[string]any{"code": s.Code(), "message": s.Message(), "error": s.Message()}
	writeJSON(w, runtime.HTTPStatusFromCode(s.Code()), fields)
}
