package flow

import (
	"crypto/sha256"
	"encoding/binary"
)

const (
	// FirstTransfer is the size of a trial's first transfer, in bytes.
	FirstTransfer = 16 << 10
	// UntriedRate is the assumed rate of a link that has had no recent trial, in bytes per tick. It is also the lowest
	// rate that a trial can report.
	UntriedRate = 128
)

// A Lap is a timed query that is waiting for its answer.
type Lap struct {
	Nonce  uint64 // Nonce is 0 if no query is outstanding.
	SentAt uint64
}

// NewLap starts a timed query to a peer. The peer does not know the secret and cannot predict the nonce, so it cannot
// answer in advance and appear closer than it is. kind tells simultaneous queries apart.
func NewLap(secret, now uint64, to int, kind uint64) Lap {
	seed := make([]byte, 0, 32)
	for _, x := range [...]uint64{secret, now, uint64(to), kind} {
		seed = binary.BigEndian.AppendUint64(seed, x)
	}

	// The lowest bit is set because a nonce of 0 means that no query is outstanding.
	sum := sha256.Sum256(seed)
	return Lap{Nonce: binary.BigEndian.Uint64(sum[:]) | 1, SentAt: now}
}

// A Trial measures the rate of the link from one peer, by timing transfers of padding.
type Trial struct {
	Lap
	Bytes    uint64 // Bytes is the size of the transfer that was last requested from the peer.
	rate     uint64 // rate is the rate at which the peer delivered, in bytes per tick, or 0 if it is unknown.
	measured uint64 // measured is the tick at which rate was measured.
}

// Finish ends the outstanding transfer, given the round trip to the peer, and returns how long it took.
func (t *Trial) Finish(now, roundTrip uint64) (took uint64) {
	took = now - t.SentAt
	t.Nonce = 0

	// The round trip is due to the distance rather than the rate. The rest is rounded up, so it is never zero.
	transfer := took - min(took, roundTrip) + 1
	t.rate = max(t.Bytes/transfer, UntriedRate)
	t.measured = now
	return took
}

// Rate returns the bytes per tick that the link can be expected to carry. A measurement counts for the given lifetime.
// A transfer that has been outstanding for longer than patience shows that the link may have become slower.
func (t *Trial) Rate(now, lifetime, patience uint64) uint64 {
	switch {
	case t.rate == 0 || now-t.measured > lifetime:
		return UntriedRate
	case t.Nonce != 0 && now > t.SentAt+patience:
		return min(t.rate, max(t.Bytes/(now-t.SentAt), UntriedRate))
	}
	return t.rate
}
