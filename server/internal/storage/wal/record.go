package wal

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// A record is encoded as kind u8, flags u8, n u64, view u64, digest and replica u16, followed by the optional
// fields that its flags announce, in the order of the flags.
const (
	flagSelected    = 1 << iota
	flagBatch       // the batch's header and body
	flagMessage     // the message's kind u8, its signed bytes and its signature
	flagSet         // a count u32, then the view changes
	flagCertificate // a count u32, then the votes
	flagsKnown      = 1<<iota - 1
)

const (
	messageViewChange = 1
	messageNewView    = 2
	messageCheckpoint = 3
	messageEpochStart = 4
)

// recordSize is the size in bytes of a record without optional fields.
const recordSize = 1 + 1 + 8 + 8 + 32 + 2

// flags returns the flags byte for a record.
func flags(r *consensus.Record) (f byte) {
	if r.Selected {
		f |= flagSelected
	}
	if r.Batch != nil {
		f |= flagBatch
	}
	if r.Msg != nil {
		f |= flagMessage
	}
	if len(r.Set) > 0 {
		f |= flagSet
	}
	if r.Certificate != nil {
		f |= flagCertificate
	}
	return f
}

func appendRecord(b []byte, r *consensus.Record) []byte {
	b = append(b, byte(r.Kind), flags(r))
	b = crypto.AppendU64(b, r.N)
	b = crypto.AppendU64(b, r.View)
	b = append(b, r.Digest[:]...)
	b = crypto.AppendU16(b, uint16(r.Replica))

	if r.Batch != nil {
		b = r.Batch.Header.Append(b)
		b = crypto.AppendBytes(b, r.Batch.Body)
	}

	switch m := r.Msg.(type) {
	case *message.ViewChange:
		b = appendSigned(append(b, messageViewChange), m, &m.Signature)
	case *message.NewView:
		b = appendSigned(append(b, messageNewView), m, &m.Signature)
	case *message.Checkpoint:
		b = appendSigned(append(b, messageCheckpoint), m, &m.Signature)
	case *message.EpochStart:
		b = m.Append(append(b, messageEpochStart))
	}

	if len(r.Set) > 0 {
		b = crypto.AppendU32(b, uint32(len(r.Set)))
		for _, m := range r.Set {
			b = appendSigned(b, m, &m.Signature)
		}
	}
	if r.Certificate != nil {
		b = appendCertificate(b, r.Certificate)
	}
	return b
}

// record decodes the next record and checks that its fields are consistent. The result does not alias the input.
func (d *decoder) record() (r consensus.Record) {
	r.Kind = consensus.RecordKind(d.U8())
	has := d.U8()
	if has&^flagsKnown != 0 {
		d.fail("a record has the unknown flags %#02x", has)
		return r
	}

	r.Selected = has&flagSelected != 0
	r.N = d.U64()
	r.View = d.U64()
	r.Digest = d.Digest()
	r.Replica = message.ReplicaID(d.U16())

	if has&flagBatch != 0 {
		r.Batch = d.batch()
	}
	if has&flagMessage != 0 {
		d.message(&r)
	}
	if has&flagSet != 0 {
		r.Set = list(d, "view changes", viewChangeSize, d.viewChange)
		if len(r.Set) == 0 || len(r.Set) > protocol.MaxReplicas {
			d.fail("a set has %d view changes, but there are at most %d replicas", len(r.Set), protocol.MaxReplicas)
		}
	}
	if has&flagCertificate != 0 {
		c := d.certificate()
		r.Certificate = &c
	}

	if d.failed() == nil {
		if err := check(&r, d.o.Cluster); err != nil {
			d.fail("%w", err)
		}
	}
	return r
}

func (d *decoder) message(r *consensus.Record) {
	switch k := d.U8(); k {
	case messageViewChange:
		r.Msg = d.viewChange()
	case messageNewView:
		r.Msg = d.newView()
	case messageCheckpoint:
		m := d.checkpoint()
		r.Msg = &m
	case messageEpochStart:
		m, err := message.ReadEpochStart(&d.Reader)
		if err != nil {
			d.fail("%w", err)
			return
		}
		r.Msg = m
	default:
		d.fail("unknown message kind %d", k)
	}
}

// check returns an error if the fields of a record are inconsistent. It is called both before writing and after
// reading, so that whatever is written can be read back.
func check(r *consensus.Record, c crypto.ClusterID) error {
	if err := checkShape(r); err != nil {
		return err
	}

	// A record repeats some fields of the message, batch or certificate that it holds, and the two must agree.
	switch m := r.Msg.(type) {
	case *message.ViewChange:
		if m.NewView != r.View {
			return fmt.Errorf("the record of view %d holds a view change to view %d", r.View, m.NewView)
		}
		return checkViewChange(m)
	case *message.NewView:
		return checkNewView(r, m, c)
	case *message.Checkpoint:
		if m.N != r.N || m.Digest != r.Digest {
			return fmt.Errorf("the record of %s at checkpoint %d holds a vote for %s at checkpoint %d",
				r.Digest, r.N, m.Digest, m.N)
		}
	case *message.EpochStart:
		if m.Number() != r.View || m.State.N != r.N || m.Certificate.N() != r.N {
			return fmt.Errorf("the record of epoch %d after batch %d holds the beginning of epoch %d after batch %d, "+
				"with a certificate for batch %d",
				r.View, r.N, m.Number(), m.State.N, m.Certificate.N())
		}
		return checkCertificate(&m.Certificate)
	}

	if b := r.Batch; b != nil && (b.Header.N != r.N || b.Digest != r.Digest || int(b.Header.Bytes) != len(b.Body)) {
		return fmt.Errorf("the record of batch %s, number %d, holds batch %s, number %d, with a body of %d bytes "+
			"and a header that declares %d",
			r.Digest, r.N, b.Digest, b.Header.N, len(b.Body), b.Header.Bytes)
	}

	if r.Certificate == nil {
		return nil
	}
	if r.Certificate.N() != r.N {
		return fmt.Errorf("the record of stable checkpoint %d holds a certificate for %d", r.N, r.Certificate.N())
	}
	return checkCertificate(r.Certificate)
}

// fieldsOf gives the optional fields that each kind of record must have.
var fieldsOf = [...]byte{
	consensus.RecAccept:     flagBatch, // the batch may also be absent
	consensus.RecBody:       flagBatch,
	consensus.RecViewChange: flagMessage,
	consensus.RecNewView:    flagMessage | flagSet,
	consensus.RecCheckpoint: flagMessage,
	consensus.RecStable:     flagCertificate,
	consensus.RecEpoch:      flagMessage,
	consensus.RecRejoin:     0, // listed so that the array covers every kind
}

// checkShape checks that a record has the optional fields of its kind and no others.
func checkShape(r *consensus.Record) error {
	if r.Kind == 0 || int(r.Kind) >= len(fieldsOf) {
		return fmt.Errorf("unknown record kind %d", r.Kind)
	}

	has := flags(r) &^ flagSelected
	ok := has == fieldsOf[r.Kind] || (r.Kind == consensus.RecAccept && has == 0)

	// The flags say only that there is a message, so its type is checked separately.
	switch r.Msg.(type) {
	case nil:
	case *message.ViewChange:
		ok = ok && r.Kind == consensus.RecViewChange
	case *message.NewView:
		ok = ok && r.Kind == consensus.RecNewView
	case *message.Checkpoint:
		ok = ok && r.Kind == consensus.RecCheckpoint
	case *message.EpochStart:
		ok = ok && r.Kind == consensus.RecEpoch
	default:
		ok = false
	}

	if !ok {
		return fmt.Errorf("record of kind %d with batch %t, message %T, %d view changes, certificate %t: "+
			"these parts do not match its kind",
			r.Kind, r.Batch != nil, r.Msg, len(r.Set), r.Certificate != nil)
	}
	return nil
}

func checkNewView(r *consensus.Record, m *message.NewView, c crypto.ClusterID) error {
	if m.View != r.View || len(r.Set) != len(m.ViewChanges) {
		return fmt.Errorf("the record of view %d has %d view changes, but its new-view message is for view %d and lists %d",
			r.View, len(r.Set), m.View, len(m.ViewChanges))
	}

	for i, v := range r.Set {
		if err := checkViewChange(v); err != nil {
			return err
		}

		ref := m.ViewChanges[i]
		if v.Replica != ref.Replica || v.NewView != m.View || v.Digest(c) != ref.Digest {
			return fmt.Errorf("new view %d: view change %d is not the one that it names for replica %d", m.View, i, ref.Replica)
		}
	}
	return nil
}

// records decodes a whole payload and calls f for each record.
func (d *decoder) records(f func(*consensus.Record) error) error {
	n := d.count("records", recordSize)
	for i := range n {
		r := d.record()
		if err := d.failed(); err != nil {
			return fmt.Errorf("record %d of %d: %w", i+1, n, err)
		}

		// The record itself is sound, so an error from f is a refusal and not a sign of damage.
		if err := f(&r); err != nil {
			return refused("record %d of %d: %w", i+1, n, err)
		}
	}

	if err := d.failed(); err != nil {
		return err
	}
	return d.Done()
}
