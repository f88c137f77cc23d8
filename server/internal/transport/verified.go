package transport

import (
	"crypto/sha256"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// Verifying one signature costs as much as reading hundreds of votes, and a certificate holds a quorum of signatures.
// Valid signatures are therefore cached, whichever message they reappear in, and new ones are rate-limited per peer. A
// peer that sends more of them than a correct peer ever needs to is throttled.
const (
	// maxVerified is the number of signatures cached per peer, which is enough for every replica's view change and its
	// votes for a few checkpoints. A peer can evict only its own entries, oldest first.
	maxVerified = 512
	// workBurst is the size of a peer's token bucket, in signatures. It allows the peer to forward the view changes of all
	// replicas, each with a different certificate.
	workBurst = protocol.MaxReplicas * (protocol.MaxReplicas + 1)
	// The bucket is refilled at workPerSecond signatures per second, plus one signature for each checkpoint that a cluster
	// would take if it ordered batchesPerSecond batches per second. No real cluster is that fast.
	workPerSecond    = 64
	batchesPerSecond = 20_000
)

// verified is a cache of valid signatures.
type verified struct {
	mu    sync.Mutex
	known map[crypto.Digest]struct{}
	rings []ring // indexed by the peer that sent the signatures
}

// ring holds the latest maxVerified digests of one peer.
type ring struct {
	digests []crypto.Digest
	next    int
}

func (v *verified) init(replicas int) {
	v.known = make(map[crypto.Digest]struct{})
	v.rings = make([]ring, replicas)
}

func (v *verified) has(d crypto.Digest) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, ok := v.known[d]
	return ok
}

// add caches a valid signature that a peer sent.
func (v *verified) add(from message.ReplicaID, d crypto.Digest) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if _, ok := v.known[d]; ok {
		return // Another reader has added it in the meantime.
	}
	v.known[d] = struct{}{}

	r := &v.rings[from]
	if len(r.digests) < maxVerified {
		r.digests = append(r.digests, d)
		return
	}

	// The ring is full, so the peer's oldest signature makes room.
	delete(v.known, r.digests[r.next])
	r.digests[r.next] = d
	r.next = (r.next + 1) % maxVerified
}

// signatureDigest returns the cache key for a signature. It covers everything that verification depends on except the
// cluster, which never changes. The input is unambiguous, because it begins with the lengths of all parts but the last.
func signatureDigest(key crypto.PublicKey, tag crypto.Tag, signed, sig []byte) (d crypto.Digest) {
	var buf [512]byte
	b := append(buf[:0], byte(len(key)), byte(len(sig)), byte(len(tag)))
	b = append(b, key...)
	b = append(b, sig...)
	b = append(b, tag...)
	return sha256.Sum256(append(b, signed...))
}

// verify is crypto.Verify with a cache. It blocks while the peer's token bucket is
// empty.
func (l *link) verify(key crypto.PublicKey, c crypto.ClusterID, tag crypto.Tag, signed, sig []byte) error {
	p := l.p
	d := signatureDigest(key, tag, signed, sig)
	if p.t.verified.has(d) {
		return nil
	}

	// The reader waits instead of dropping the message, so a correct peer loses nothing by exceeding its rate.
	l.rest(p.work.Reserve().Delay())
	if err := crypto.Verify(key, c, tag, signed, sig); err != nil {
		return err
	}

	p.t.verified.add(p.index, d)
	return nil
}

// rest sleeps for d, or until the link is closed.
func (l *link) rest(d time.Duration) {
	if d <= 0 {
		return
	}
	select {
	case <-time.After(d):
	case <-l.closed:
	}
}

// newWork returns the token bucket for one peer's signatures.
func newWork(checkpointInterval int) *rate.Limiter {
	return rate.NewLimiter(rate.Limit(workPerSecond+batchesPerSecond/checkpointInterval), workBurst)
}
