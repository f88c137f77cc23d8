package message

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/request"
)

// Epoch describes an epoch that began while the cluster ran, because replicas that had lost their
// votes rejoined, or the members or agreed values changed (docs/protocol.md section 12). It is part of
// the replicated state.
type Epoch struct {
	Number   uint64
	Boundary uint64        // the last batch of the epoch before
	Config   crypto.Digest // of the agreed values
	Replicas []Incarnation // by index
	Settings []byte        // the members' addresses and keys, and the agreed values; nil: those of the configuration file
}

// Incarnation is a replica from an empty disk to the loss of it.
type Incarnation struct {
	Number uint32 // is in whatever the replica signs; the first one is 1; 0: this replica does not vote
	// Nonce is chosen at random by the replica, which keeps it on its disk; 0: the first
	// incarnation. Numbers do not suffice: a replica that loses its disk twice, and hears of the
	// first loss late, would ask for the same number again.
	Nonce   uint64
	BeganUS int64 // time of the batch in which it was ordered; see rules.PauseIsOver
}

const (
	epochHead        = 8 + 8 + 32 + 4
	incarnationBytes = 4 + 8 + 8

	// withSettings is added to the number of replicas if settings follow them.
	withSettings = 1 << 31
)

// Append appends the canonical bytes.
func (e *Epoch) Append(b []byte) []byte {
	b = crypto.AppendU64(b, e.Number)
	b = crypto.AppendU64(b, e.Boundary)
	b = append(b, e.Config[:]...)
	count := uint32(len(e.Replicas))
	if e.Settings != nil {
		count |= withSettings
	}
	b = crypto.AppendU32(b, count)
	for _, x := range e.Replicas {
		b = crypto.AppendU32(b, x.Number)
		b = crypto.AppendU64(b, x.Nonce)
		b = crypto.AppendU64(b, uint64(x.BeganUS))
	}
	if e.Settings != nil {
		b = crypto.AppendBytes(b, e.Settings)
	}
	return b
}

// ReadEpoch decodes what Append encoded.
func ReadEpoch(r *crypto.Reader) (e Epoch, err error) {
	e = Epoch{Number: r.U64(), Boundary: r.U64(), Config: r.Digest()}
	count := r.U32()
	n := count &^ withSettings
	if r.Err() == nil && (n > protocol.MaxReplicas || int(n)*incarnationBytes > r.Len()) {
		return e, fmt.Errorf("epoch %d: %d replicas in %d bytes", e.Number, n, r.Len())
	}
	for range n {
		e.Replicas = append(e.Replicas, Incarnation{Number: r.U32(), Nonce: r.U64(), BeganUS: int64(r.U64())})
	}
	if count != n {
		e.Settings = append([]byte{}, r.Bytes()...)
		if len(e.Settings) > request.MaxSettings {
			return e, fmt.Errorf("epoch %d: settings of %d bytes, allowed are %d", e.Number, len(e.Settings), request.MaxSettings)
		}
	}
	return e, r.Err()
}

// AppendEpoch appends an epoch that may be missing.
func AppendEpoch(b []byte, e *Epoch) []byte {
	if e == nil {
		return append(b, 0)
	}
	return e.Append(append(b, 1))
}

// ReadOptionalEpoch decodes what AppendEpoch encoded.
func ReadOptionalEpoch(r *crypto.Reader) (*Epoch, error) {
	switch r.U8() {
	case 0:
		return nil, r.Err()
	case 1:
		e, err := ReadEpoch(r)
		return &e, err
	}
	return nil, errors.New("epoch: neither there nor missing")
}

// ConfigDigest returns what a checkpoint says about the configuration of an epoch. An epoch that
// began with the configuration file is nil, and has the digest of the file's agreed values.
func (e *Epoch) ConfigDigest(c crypto.ClusterID, file crypto.Digest) crypto.Digest {
	if e == nil {
		return file
	}
	return c.Hash(crypto.TagConfig, e.Append(nil))
}

// Incarnation returns the present incarnation of a replica.
func (e *Epoch) Incarnation(replica int) Incarnation {
	switch {
	case e == nil:
		return Incarnation{Number: FirstIncarnation}
	case replica >= len(e.Replicas):
		return Incarnation{}
	}
	return e.Replicas[replica]
}

// settings returns the settings of an epoch, or nil if they are those of the configuration file.
func (e *Epoch) settings() []byte {
	if e == nil {
		return nil
	}
	return e.Settings
}

// FirstIncarnation is the number of each replica's first incarnation.
const FirstIncarnation = 1
