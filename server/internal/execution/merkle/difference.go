package merkle

import (
	"encoding/binary"
	"errors"
)

// A peer that fetches a piece often has most of its entries already. It sends their fingerprints, and receives only
// the other entries. Fingerprints are short, so two entries may collide. The peer then assembles a piece with the
// wrong digest, and falls back to fetching the whole piece. The seed is derived from the state, because otherwise a
// client could choose entries whose fingerprints collide.
//
// A difference is a list of steps. Each step starts with three varints: the number of its own entries that the peer
// skips, the number that it then keeps, and the size in bytes of the new entries that follow.

const (
	// A piece with up to shortPrints entries uses two-byte fingerprints. A larger one uses four-byte fingerprints.
	shortPrints = 64
	// A piece with more than maxPrints entries is fetched whole.
	maxPrints = 1 << 14
)

// fingerprint returns a short, seeded hash of an entry.
func fingerprint(seed uint64, entry []byte) uint32 {
	h := seed ^ uint64(len(entry))
	for ; len(entry) >= 8; entry = entry[8:] {
		h = fold(h ^ binary.LittleEndian.Uint64(entry))
	}

	var last [8]byte
	copy(last[:], entry)
	return uint32(fold(fold(h^binary.LittleEndian.Uint64(last[:]))^seed) >> 32)
}

// nextEntry splits the first entry off a piece, which must be well formed.
func nextEntry(piece []byte) (entry, rest []byte) {
	value := 4 + binary.BigEndian.Uint32(piece)
	end := value + 4 + binary.BigEndian.Uint32(piece[value:])
	return piece[:end], piece[end:]
}

// AppendPrints appends the number of entries in a piece, as a u16, followed by their fingerprints. If there are
// more than maxPrints entries, it appends only a count of zero.
func AppendPrints(b []byte, seed uint64, piece []byte) []byte {
	at := len(b)
	b = append(b, 0, 0)

	count := 0
	for rest := piece; len(rest) > 0; count++ {
		_, rest = nextEntry(rest)
	}
	if count > maxPrints {
		return b
	}
	binary.BigEndian.PutUint16(b[at:], uint16(count))

	for rest := piece; len(rest) > 0; {
		var entry []byte
		entry, rest = nextEntry(rest)
		f := fingerprint(seed, entry)
		if count <= shortPrints {
			b = binary.BigEndian.AppendUint16(b, uint16(f))
		} else {
			b = binary.BigEndian.AppendUint32(b, f)
		}
	}
	return b
}

// Fingerprints holds the fingerprints of the entries that a peer has.
type Fingerprints struct {
	list []byte
	size int // the size of each fingerprint, in bytes
}

// Empty reports whether the peer sent no fingerprints.
func (p Fingerprints) Empty() bool { return len(p.list) == 0 }

// NextPrints parses the output of one AppendPrints call from the start of b, and returns the rest of b. Malformed
// input is treated as an empty list.
func NextPrints(b []byte) (p Fingerprints, rest []byte) {
	if len(b) < 2 {
		return p, nil
	}

	count := int(binary.BigEndian.Uint16(b))
	p.size = 2
	if count > shortPrints {
		p.size = 4
	}

	b = b[2:]
	if len(b) < count*p.size {
		return Fingerprints{}, nil
	}
	p.list = b[:count*p.size]
	return p, b[count*p.size:]
}

// Difference encodes the parts of piece that a peer with these fingerprints lacks. piece must be well formed.
// Difference returns false if the result would be no smaller than the piece, or would exceed the limit most, in
// bytes.
func (p Fingerprints) Difference(seed uint64, piece []byte, most int) (d []byte, ok bool) {
	if p.Empty() {
		return nil, false
	}

	// Map each fingerprint to its position among the peer's entries.
	places := make(map[uint32]int, len(p.list)/p.size)
	for i := 0; i*p.size < len(p.list); i++ {
		var f uint32
		for _, c := range p.list[i*p.size : (i+1)*p.size] {
			f = f<<8 | uint32(c)
		}
		places[f] = i
	}

	most = min(most, len(piece)-1)

	// These are indexes into the peer's entries. Earlier steps cover the entries before done, and [first, next) is the
	// current run of entries to keep.
	done := 0
	first := 0
	next := 0
	// from is the offset in piece of the current run of entries that the peer lacks.
	from := 0

	for at := 0; at < len(piece) && len(d) <= most; {
		entry, _ := nextEntry(piece[at:])
		f := fingerprint(seed, entry)
		if p.size == 2 {
			f = uint32(uint16(f))
		}

		// Steps only move forwards through the peer's entries. A match before next can only be a collision, so that
		// entry is sent like any other that the peer lacks.
		if i, has := places[f]; has && i >= next {
			// A step keeps one unbroken run and then adds new entries. So a gap in the run, or a kept entry after new
			// ones, begins the next step.
			if i != next || from < at {
				d = appendStep(d, first-done, next-first, piece[from:at])
				done = next
				first = i
			}
			next = i + 1
			from = at + len(entry)
		}
		at += len(entry)
	}

	d = appendStep(d, first-done, next-first, piece[from:])
	return d, len(d) <= most
}

// appendStep appends a step to a difference, unless the step neither keeps nor adds anything.
func appendStep(d []byte, skip, keep int, entries []byte) []byte {
	if keep == 0 && len(entries) == 0 {
		return d
	}

	d = binary.AppendUvarint(d, uint64(skip))
	d = binary.AppendUvarint(d, uint64(keep))
	d = binary.AppendUvarint(d, uint64(len(entries)))
	return append(d, entries...)
}

var errDifference = errors.New("the difference does not apply to the piece")

// Apply applies a difference to a piece and returns the resulting piece. piece must be well formed, but difference
// may be untrusted.
func Apply(piece, difference []byte) ([]byte, error) {
	out := make([]byte, 0, len(piece)+len(difference))
	for len(difference) > 0 {
		var step [3]uint64
		for i := range step {
			v, n := binary.Uvarint(difference)
			if n <= 0 {
				return nil, errDifference
			}
			step[i] = v
			difference = difference[n:]
		}
		skip := step[0]
		keep := step[1]
		newBytes := step[2]

		// The counts are untrusted, so the loops also stop at the end of the piece.
		for ; skip > 0 && len(piece) > 0; skip-- {
			_, piece = nextEntry(piece)
		}
		from := piece
		for ; keep > 0 && len(piece) > 0; keep-- {
			_, piece = nextEntry(piece)
		}
		if skip > 0 || keep > 0 || newBytes > uint64(len(difference)) {
			return nil, errDifference
		}

		out = append(out, from[:len(from)-len(piece)]...)
		out = append(out, difference[:newBytes]...)
		difference = difference[newBytes:]
	}
	return out, nil
}
