package message

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Epoch describes an epoch that began while the cluster was running, either because replicas rejoined after losing
// their votes or because the members or agreed values changed (epochs.md section 12). It is part of the
// replicated state. A nil *Epoch stands for the epoch that began with the configuration file.
type Epoch struct {
	Number uint64
	// Boundary is the sequence number of the previous epoch's last batch.
	Boundary uint64
	// Config is the digest of the agreed values.
	Config crypto.Digest
	// Replicas holds each replica's incarnation, by index.
	Replicas []Incarnation
	// Settings encodes the members' addresses and keys and the agreed values. If it is nil, those in the configuration
	// file apply.
	Settings []byte
}

// Incarnation identifies one lifetime of a replica's data, from starting with an empty disk until losing that disk.
type Incarnation struct {
	// Number is included in everything that the replica signs, and starts at 1. Zero means that the replica does not vote.
	Number uint32
	// Nonce is a random value that the replica chooses and keeps on its disk. It is 0 for the first incarnation. Number
	// alone is not enough: a replica that loses its disk twice, and is late to learn that its first request to rejoin was
	// granted, would ask for the same number again.
	Nonce uint64
	// BeganUS is the time of the batch that ordered this incarnation, in microseconds since 1970. See rules.PauseIsOver.
	BeganUS int64
}

const (
	incarnationBytes = 4 + 8 + 8

	// withSettings is a flag in the encoded number of replicas. It is set if settings follow the replicas.
	withSettings = 1 << 31
)

// Append appends the epoch's canonical encoding to b.
func (e *Epoch) Append(b []byte) []byte {
	b = crypto.AppendU64(b, e.Number)
	b = crypto.AppendU64(b, e.Boundary)
	b = append(b, e.Config[:]...)

	count := uint32(len(e.Replicas))
	if e.Settings != nil {
		count |= withSettings
	}
	b = crypto.AppendU32(b, count)
	for _, incarnation := range e.Replicas {
		b = crypto.AppendU32(b, incarnation.Number)
		b = crypto.AppendU64(b, incarnation.Nonce)
		b = crypto.AppendU64(b, uint64(incarnation.BeganUS))
	}

	if e.Settings != nil {
		b = crypto.AppendBytes(b, e.Settings)
	}
	return b
}

// ReadEpoch decodes an epoch that was encoded by [Epoch.Append].
func ReadEpoch(r *crypto.Reader) (e Epoch, err error) {
	e = Epoch{Number: r.U64(), Boundary: r.U64(), Config: r.Digest()}

	count := r.U32()
	n := count &^ withSettings
	if r.Err() == nil && (n > protocol.MaxReplicas || int(n)*incarnationBytes > r.Len()) {
		return e, fmt.Errorf("epoch %d cannot list %d replicas in %d bytes", e.Number, n, r.Len())
	}
	for range n {
		e.Replicas = append(e.Replicas, Incarnation{Number: r.U32(), Nonce: r.U64(), BeganUS: int64(r.U64())})
	}

	if count&withSettings != 0 {
		// The copy is not nil even if it is empty. Nil would mean that there are no settings, which is encoded
		// differently.
		e.Settings = append([]byte{}, r.Bytes()...)
		if len(e.Settings) > request.MaxSettings {
			return e, fmt.Errorf("epoch %d has settings of %d bytes, which exceeds the limit of %d",
				e.Number, len(e.Settings), request.MaxSettings)
		}
	}
	return e, r.Err()
}

// AppendEpoch appends an optional epoch to b: a byte that says whether e is non-nil, and then its encoding if it is.
func AppendEpoch(b []byte, e *Epoch) []byte {
	if e == nil {
		return append(b, 0)
	}
	return e.Append(append(b, 1))
}

// ReadOptionalEpoch decodes an optional epoch that was encoded by [AppendEpoch].
func ReadOptionalEpoch(r *crypto.Reader) (*Epoch, error) {
	switch r.U8() {
	case 0:
		return nil, r.Err()
	case 1:
		e, err := ReadEpoch(r)
		return &e, err
	}
	return nil, errors.New("the byte that says whether an epoch follows is neither 0 nor 1")
}

// ConfigDigest returns the digest by which a checkpoint identifies the epoch's configuration. If e is nil, the epoch
// began with the configuration file. In that case ConfigDigest returns its argument file, which is the digest of that
// file's agreed values.
func (e *Epoch) ConfigDigest(c crypto.ClusterID, file crypto.Digest) crypto.Digest {
	if e == nil {
		return file
	}
	return c.Hash(crypto.TagConfig, e.Append(nil))
}

// Incarnation returns a replica's incarnation in this epoch.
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
