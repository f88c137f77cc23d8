package gateway

import (
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// revokeGrace is how long a stream stays open after its key has lost rights, so that the replies up to and including
// the revoking batch can still be sent.
const revokeGrace = time.Second

// A pass holds the rights with which a session stream was admitted. If the key loses any of these rights, other than
// those for reading, the stream receives nothing from later batches, and ends. The client may then open a new stream
// with whatever rights it has left.
type pass struct {
	s     *Server
	out   *outbox
	who   principal
	until atomic.Uint64 // until is the first batch that is hidden from the stream, or 0.
}

// passes holds the passes of all open streams.
type passes struct {
	mu  sync.Mutex
	all map[*pass]struct{}
}

// issuePass issues a pass for the stream of a client with a key. The stream must call handBack when it ends.
func (s *Server) issuePass(who principal, out *outbox) *pass {
	p := &pass{s: s, out: out, who: who}

	s.passes.mu.Lock()
	defer s.passes.mu.Unlock()
	s.passes.all[p] = struct{}{}
	return p
}

// handBack forgets the pass, which may be nil.
func (p *pass) handBack() {
	if p == nil {
		return
	}
	p.s.passes.mu.Lock()
	defer p.s.passes.mu.Unlock()
	delete(p.s.passes.all, p)
}

// valid reports whether the key has kept its rights. A nil pass is always valid.
func (p *pass) valid() bool {
	if p == nil {
		return true
	}
	if p.until.Load() != 0 {
		return false
	}

	// The rights for reading are left out, because each query checks them.
	now := p.s.holderOf(p.who.key)
	lost := (p.who.rights &^ now.rights) & (request.RightSubmit | request.RightAdmin)
	if now.name == p.who.name && lost == 0 {
		return true
	}

	// Speaks is called only to learn which batch the rights reflect. Several goroutines may notice the loss, and the
	// first one fixes the limit, so that it cannot move on to later batches.
	changed, _ := p.s.auth.Speaks(p.who.key, p.who.name)
	if p.until.CompareAndSwap(0, changed+1) {
		time.AfterFunc(revokeGrace, func() { p.out.fail(p.revoked()) })
	}
	return false
}

// covers reports whether the stream may receive the results of batch n.
func (p *pass) covers(n uint64) bool { return p.valid() || n < p.until.Load() }

// revoked returns the status with which the stream ends.
func (p *pass) revoked() error {
	return status.Errorf(codes.Unauthenticated,
		"the key %s has lost rights that it had as client %q when this stream was opened",
		crypto.FormatPublicKey(p.who.key), p.who.name)
}

// RightsChanged ends the streams of keys that have lost rights. It does not block. Call it after
// each change of Options.Auth, before the replies of that batch are delivered. The server also
// looks for such changes by itself, but then cannot tell exactly in which batch they happened.
func (s *Server) RightsChanged() {
	s.passes.mu.Lock()
	defer s.passes.mu.Unlock()
	for p := range s.passes.all {
		p.valid()
	}
}
