package backup

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// In format 3, the history follows the state. Each batch comes after the attestations that confirm it, so it can be
// verified as soon as it has been read. Gaps are not recorded, but derived from the batches that are there, so nobody
// can edit a file to make it claim more than it holds. f+1 replicas may have taken their history from one source, so it
// must also agree with the state's history tree, wherever its links lead there.

// The kinds of the records of the history, which ends with another record of kindEnd.
const (
	kindBase = 16 + iota
	kindAttestation
	kindBatch
)

// A section is the state that the writer and the reader of a history both keep.
type section struct {
	history  *History
	panel    *archive.Panel       // panel has the attestations that are in the file.
	previous *archive.Attestation // previous is the last of them.
	records  uint32
	sum      hash.Hash
	audit    *archive.Audit // audit is a pointer, because a HistoryWriter has always been comparable.
}

// add counts a batch as part of the history, unless its link contradicts the batch or the earlier ones.
func (s *section) add(r *archive.Record) error {
	s.history.add(r)
	s.audit.Add(r)
	return s.altered()
}

// finish compares the history with the tree of the certified state.
func (s *section) finish(tree *crypto.Frontier) error {
	s.audit.Finish(tree)
	return s.altered()
}

func (s *section) altered() error {
	if len(s.audit.Altered) == 0 {
		return nil
	}
	return fmt.Errorf("the history contradicts the certified history tree at batch %v, so the replicas that attest it "+
		"hold an altered copy: have their operators run \"pbftd check\"", s.audit.Altered)
}

func newSection(h *Header) section {
	s := section{history: &History{Header: h}, panel: h.Panel(), sum: sha256.New(), audit: new(archive.Audit)}
	s.sum.Write(s.panel.State[:])
	return s
}

// Panel returns an empty panel of the voters of the state's epoch. The header must have been verified.
func (h *Header) Panel() *archive.Panel {
	keys, _ := h.keys()
	return &archive.Panel{
		Cluster: h.Cluster, State: message.CheckpointDigest(h.Cluster, &h.State),
		Voters: quorum.NewVoters(epochproof.VotersOf(keys, h.Epoch)...), Keys: keys,
		Latest: make([]*archive.Attestation, len(keys)),
	}
}

// A HistoryWriter appends the history to a state in format 3.
type HistoryWriter struct {
	section
	state *Reader
	out   io.Writer
	err   error
}

// AppendHistory returns a writer for the history that belongs to the state that r has read. If base is not nil, the
// backup is an increment of it. Once the writer is closed, r describes the whole backup.
func (r *Reader) AppendHistory(out io.Writer, base *History) *HistoryWriter {
	w := &HistoryWriter{section: newSection(r.Header), state: r, out: out}
	h := w.history
	if base == nil {
		h.Origin = config.EncodeValues(r.Header.Agreed)
	} else {
		h.Origin = base.Origin
		h.base = base.id
		h.Since = base.Header.State.N
		h.inherited = base.Holdings()
	}

	w.write(kindBase, w.history.appendBase(nil))
	return w
}

func (w *HistoryWriter) write(kind message.Component, data []byte) {
	b := appendRecord(nil, kind, w.records, data)
	w.sum.Write(b)
	w.records++
	w.state.size += int64(len(b))
	if w.err == nil {
		_, w.err = w.out.Write(b)
	}
}

// Attest writes an attestation, unless it is already in the file. Add or Close returns any error.
func (w *HistoryWriter) Attest(a *archive.Attestation) {
	if w.panel.Latest[a.Replica] != a {
		w.write(kindAttestation, a.Append(nil, w.previous))
		w.panel.Latest[a.Replica] = a
		w.previous = a
	}
}

// Add writes the next batch, which the latest attestations must confirm.
func (w *HistoryWriter) Add(r *archive.Record) error {
	w.write(kindBatch, r.Append(nil, w.panel.Cluster))
	return cmp.Or(w.err, w.add(r))
}

// Close completes the file.
func (w *HistoryWriter) Close() error {
	if err := w.finish(&w.state.tree); err != nil {
		return err
	}

	w.history.id = crypto.Digest(w.sum.Sum(nil))
	w.state.History = w.history

	w.write(kindEnd, w.history.id[:])
	return w.err
}

// ReadHistory reads the rest of the file once Next has returned io.EOF, and sets r.History if the backup has a history.
// It passes each batch to use, in ascending order, after verifying its attestations. The history tree may still refute
// a batch later, so none must be trusted unless ReadHistory succeeds.
func (r *Reader) ReadHistory(use func(*archive.Record) error) error {
	if r.Header.Format < HistoryFormat {
		return nil
	}
	s := newSection(r.Header)
	for ; s.history.id.IsZero(); s.records++ {
		r.record.Reset()
		kind, index, data, err := r.next()
		if err != nil {
			return err
		}
		record, found, err := s.read(kind, index, data)
		if err != nil {
			return r.fail(err)
		}
		s.sum.Write(r.Raw())
		if record == nil {
			continue
		}
		if err := r.checkAttesters(record, &found); err != nil {
			return err
		}
		if err := s.add(record); err != nil {
			return r.fail(err)
		}
		if err := use(record); err != nil {
			return err
		}
	}
	if err := s.finish(&r.tree); err != nil {
		return r.fail(err)
	}

	r.History = s.history
	return r.checkEnd()
}

// read verifies the next record of the file. If that is a batch, it returns the batch and the evidence for it.
func (s *section) read(
	kind message.Component, index uint32, data []byte,
) (r *archive.Record, found archive.Finding, err error) {
	h := s.history
	switch {
	case index != s.records || kind < kindBase || (kind == kindBase) != (index == 0):
		err = fmt.Errorf("record %d of the history is missing or out of order", s.records)
	case kind == kindBase:
		err = h.readBase(data)
	case kind == kindAttestation:
		if s.previous, err = s.panel.Parse(data, s.previous); err == nil {
			s.panel.Latest[s.previous.Replica] = s.previous
		}
	case kind == kindEnd:
		if h.id = crypto.Digest(s.sum.Sum(nil)); !bytes.Equal(data, h.id[:]) {
			err = errors.New("the history does not match its digest: records were removed or replaced")
		}
	default:
		in := crypto.NewReader(bytes.Clone(data))
		if r, err = archive.ReadRecord(&in, s.panel.Cluster); err != nil {
			break
		}
		if n := r.Header.N; n <= h.Last.N || n > h.Header.State.N {
			return nil, found, fmt.Errorf("batch %d is out of order", n)
		}
		if r.Cluster == s.panel.Cluster && r.Header.Epoch > h.Header.State.Epoch { // A seal may reuse a batch's number.
			return nil, found, fmt.Errorf("batch %d belongs to a later epoch than the state", r.Header.N)
		}
		found = s.panel.Find(r.Header.N, 0)
		err = errors.Join(in.Done(), found.Check(r))
	}
	return r, found, err
}

// checkAttesters applies the second rule of Header.Verify to a batch. The keys of the backup's epoch that are not in a
// newer configuration have been retired, and whoever has obtained them must not be able to attach a forged history to a
// genuine state.
func (r *Reader) checkAttesters(record *archive.Record, found *archive.Finding) error {
	for part := range archive.NumParts {
		if known := (found.Holders[part] & r.Proof.trusted).Len(); record.Parts.Has(part) && known < r.Proof.needed {
			return fmt.Errorf("batch %d of its history: %w", found.N, r.Header.errUntrusted(known, r.Proof.needed))
		}
	}
	return nil
}
