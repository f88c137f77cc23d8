package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// Salvage calls take for the records of every intact frame of a log that Open has found damaged, in order. It skips
// damaged frames and missing segments, and changes nothing on disk.
//
// Any record may be missing, so a replica must never vote on the strength of these. They are good only for a seal whose
// operator accepts the loss.
func Salvage(o Options, take func(*consensus.Record)) error {
	names, err := o.FS.List(o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("salvage the log in %s: %w", o.Dir, err)
	}

	var numbers []uint64
	for _, name := range names {
		if n, ok := numberIn(name, suffixLog); ok && n > 0 {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)

	s := scan{l: &Log{o: o}}
	s.take = func(r *consensus.Record) error {
		take(r)
		return nil
	}
	for _, number := range numbers {
		if err := s.salvage(&segment{number: number}); err != nil {
			return fmt.Errorf("salvage the log in %s: %w", o.Dir, err)
		}
	}
	return nil
}

// salvage reads the intact frames of one segment.
func (s *scan) salvage(seg *segment) error {
	l := s.l
	if err := s.load(seg); err != nil {
		return err
	}

	// The length in a damaged header cannot be trusted, but every frame begins on a block boundary.
	for off := int64(0); off+file.Block <= int64(len(s.data)); {
		h, frame, reason := s.frame(off)

		// A reused file also holds the frames of an earlier segment.
		isOfLog := l.k == 0 || h.id == l.id
		if reason != "" || !isOfLog || h.segment != seg.number || h.counter <= l.k {
			off += file.Block
			continue
		}

		l.id = h.id
		l.k = h.counter
		off += h.size()
		if err := s.salvageFrame(&h, frame); err != nil {
			return fmt.Errorf("frame %d of %s: %w", h.counter, s.path, err)
		}
	}
	return nil
}

// salvageFrame passes on the records of a frame. That includes the copies of the live records at the start of every
// segment, because their originals may be lost.
func (s *scan) salvageFrame(h *header, frame []byte) error {
	d := decoder{Reader: crypto.NewReader(frame[headerSize:][:h.length]), o: &s.l.o}
	if h.kind == kindSegment {
		if _, err := d.begin(); err != nil {
			return err
		}
	} else if h.kind != kindRecords {
		return nil
	}

	_ = d.records(s.take) // A frame that cannot be decoded is lost like one with the wrong checksum.
	return nil
}
