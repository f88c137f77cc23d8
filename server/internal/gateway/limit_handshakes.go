package gateway

import (
	"context"
	"crypto/tls"
	"net"
	"sync"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/auth"
)

// The limit on an address's handshakes is meant for strangers, but every caller is one until its handshake is over. So
// each connection is charged, and gets a refund once it proves a known key with a certificate, a token or a request.

// showsKnownKey reports whether the certificate of a completed handshake has a key that is no stranger's.
func (p *tlsPort) showsKnownKey(c *tls.Conn, clients *auth.Auth) bool {
	key, err := keys.KeyOf(c.ConnectionState().PeerCertificates)
	if err != nil || clients == nil {
		return false
	}

	_, rights := clients.Rights(key)
	return rights != 0 || p.isOwnKey(key)
}

// handshakeOf returns the throttled connection beneath a call, or nil if the call does not use TLS.
func handshakeOf(ctx context.Context) *keys.Conn {
	conn := api.ConnOf(ctx)
	if c := connOf(ctx); c != nil {
		conn = c.Conn
	}

	secure, ok := conn.(interface{ UnderTLS() net.Conn })
	if !ok {
		return nil
	}
	throttled, _ := secure.UnderTLS().(*keys.Conn)
	return throttled
}

// offerRefund must be called before a verified order is submitted. It returns a function to call with the result.
//
// Anybody who has seen a signed request can send it again. It therefore pays for a handshake only if it is executed
// after it has arrived here, and then only for one of the connections that have brought it.
func (s *Server) offerRefund(ctx context.Context, o *order) func(*request.Result) {
	nothing := func(*request.Result) {}
	handshake := handshakeOf(ctx)
	if s.auth == nil || !handshake.Charged() {
		return nothing
	}

	_, _, executed, err := s.backend.ClientInfo(ctx, o.client)
	if err != nil {
		return nothing
	}

	return func(r *request.Result) {
		isNew := r.Status == request.StatusOK && r.N > executed
		if isNew && s.tls.redeemed.add(waitKey{client: o.client, number: o.number}, r.N) {
			handshake.Refund()
		}
	}
}

// maxRedeemed bounds the requests that are remembered. Beyond it, all are forgotten, and their batches earn no more
// refunds.
const maxRedeemed = 4096

// redeemed is the set of requests that have paid for a handshake. It is safe for concurrent use.
type redeemed struct {
	mu        sync.Mutex
	batchOf   map[waitKey]uint64
	forgotten uint64 // forgotten is the highest batch of any request that has been forgotten.
}

// add adds a request that batch n has executed, and reports whether it was certainly not added before.
func (r *redeemed) add(key waitKey, n uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if n <= max(r.forgotten, r.batchOf[key]) {
		return false
	}

	if r.batchOf == nil || len(r.batchOf) >= maxRedeemed {
		for _, batch := range r.batchOf {
			r.forgotten = max(r.forgotten, batch)
		}
		r.batchOf = map[waitKey]uint64{}
	}
	r.batchOf[key] = n
	return true
}
