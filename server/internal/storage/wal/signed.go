package wal

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A signed message is stored as the bytes that were signed, followed by the signature. Signatures are not verified on
// reading: they were verified before the message was recorded, and the frame's checksum covers them.

// The minimum encoded sizes of list elements, in bytes. They bound the length of a list before memory is
// allocated for it.
const (
	voteSize       = 2 + 8 + 2 + 4 + 8 + 32 + 8 + crypto.SignatureSize
	pqSize         = 8 + 32 + 8
	refSize        = 2 + 32
	viewChangeSize = 2 + 8 + 2 + 4 + 8 + 8 + 3*4 + crypto.SignatureSize
)

func appendSigned(b []byte, m interface{ AppendSigned([]byte) []byte }, s *[crypto.SignatureSize]byte) []byte {
	return append(m.AppendSigned(b), s[:]...)
}

func appendCertificate(b []byte, c *message.Certificate) []byte {
	b = crypto.AppendU32(b, uint32(len(c.Votes)))
	for i := range c.Votes {
		b = appendSigned(b, &c.Votes[i], &c.Votes[i].Signature)
	}
	return b
}

// decoder decodes records. It remembers the first error.
type decoder struct {
	crypto.Reader
	o   *Options
	err error
}

func (d *decoder) fail(format string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf(format, args...)
	}
}

// failed returns the first error, or nil if there has been none.
func (d *decoder) failed() error {
	if d.err != nil {
		return d.err
	}
	return d.Err()
}

// count reads the length of a list whose elements take at least size bytes each. It fails if the rest of the
// input is too short to hold them.
func (d *decoder) count(what string, size int) int {
	n := d.U32()
	if int64(n)*int64(size) > int64(d.Len()) {
		d.fail("%d %s cannot fit in %d bytes", n, what, d.Len())
		return 0
	}
	return int(n)
}

// list reads a list whose elements take at least size bytes each. It returns nil for an empty list.
func list[T any](d *decoder, what string, size int, read func() T) (all []T) {
	if n := d.count(what, size); n > 0 {
		all = make([]T, n)
	}
	for i := range all {
		all[i] = read()
	}
	return all
}

func (d *decoder) signature() (s [crypto.SignatureSize]byte) {
	for i := 0; i < len(s); i += 32 {
		half := d.Digest()
		copy(s[i:], half[:])
	}
	return s
}

func (d *decoder) envelope() (epoch uint64, from message.ReplicaID, incarnation uint32) {
	if v := d.U16(); v != message.Version && d.Err() == nil {
		d.fail("a message has version %d, but this server supports %d", v, message.Version)
	}
	return d.U64(), message.ReplicaID(d.U16()), d.U32()
}

func (d *decoder) checkpoint() message.Checkpoint {
	m, err := message.ReadCheckpoint(&d.Reader)
	if err != nil {
		d.fail("%w", err)
	}
	return m
}

func (d *decoder) certificate() (c message.Certificate) {
	c.Votes = list(d, "votes", voteSize, d.checkpoint)
	if len(c.Votes) > protocol.MaxReplicas {
		d.fail("a certificate has %d votes, but there are at most %d replicas", len(c.Votes), protocol.MaxReplicas)
	}
	return c
}

func (d *decoder) pq() []message.PQ {
	return list(d, "entries of P or Q", pqSize, func() message.PQ {
		return message.PQ{N: d.U64(), Digest: d.Digest(), View: d.U64()}
	})
}

func (d *decoder) viewChange() *message.ViewChange {
	m := &message.ViewChange{}
	m.Epoch, m.Replica, m.Incarnation = d.envelope()
	m.NewView = d.U64()
	m.H = d.U64()
	m.Certificate = d.certificate()
	m.P = d.pq()
	m.Q = d.pq()
	m.Signature = d.signature()
	return m
}

func (d *decoder) newView() *message.NewView {
	m := &message.NewView{}
	m.Epoch, m.Replica, m.Incarnation = d.envelope()
	m.View = d.U64()
	m.ViewChanges = list(d, "view changes", refSize, func() message.ViewChangeRef {
		return message.ViewChangeRef{Replica: message.ReplicaID(d.U16()), Digest: d.Digest()}
	})
	m.DecisionDigest = d.Digest()
	m.Signature = d.signature()
	return m
}

// batch reads a header and a body. It copies the body, because the input buffer is reused.
func (d *decoder) batch() *message.Batch {
	h := message.ReadHeader(&d.Reader)
	body := d.Bytes()
	if d.failed() != nil {
		return nil
	}

	b, err := message.ParseBatch(d.o.Cluster, d.o.Limits, h, append([]byte(nil), body...))
	if err != nil {
		d.fail("%w", err)
		return nil
	}
	return b
}

// checkCertificate checks that the votes are for the same checkpoint, and are sorted by replica without duplicates.
func checkCertificate(c *message.Certificate) error {
	for i := 1; i < len(c.Votes); i++ {
		a := &c.Votes[i-1]
		b := &c.Votes[i]
		if a.Epoch != b.Epoch || a.N != b.N || a.Digest != b.Digest || a.Replica >= b.Replica {
			return fmt.Errorf("certificate of %d: the votes of replicas %d and %d do not agree, or are not in order",
				a.N, a.Replica, b.Replica)
		}
	}
	return nil
}

func checkViewChange(m *message.ViewChange) error {
	if m == nil {
		return errors.New("a view change is missing")
	}
	if m.Certificate.N() != m.H {
		return fmt.Errorf("view change of replica %d: its certificate is for checkpoint %d, but its low watermark is %d",
			m.Replica, m.Certificate.N(), m.H)
	}
	return checkCertificate(&m.Certificate)
}
