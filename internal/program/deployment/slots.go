package deployment

import (
	"crypto/sha256"

	"github.com/pbft-go/pbft/crypto"
)

// SystemEntries is the part of merkle.Store that holds the service's own entries.
type SystemEntries interface {
	Mark(key []byte) ([]byte, bool)
	ForceMark(key, value []byte)
}

// Slots stores the active and the wanted program, and implements [View]. The system entries are forced, so that a
// program cannot prevent its replacement by filling the state. Their keys and encoding are part of version 5 of the
// rules.
type Slots struct{ Store SystemEntries }

var (
	activeKey = []byte("Pa")
	wantedKey = []byte("Pw")
)

// Programs implements [View].
func (s Slots) Programs() (active, wanted Program) {
	active, _ = s.read(activeKey)
	wanted, _ = s.read(wantedKey)
	return active, wanted
}

// Source implements [View].
func (s Slots) Source(digest crypto.Digest) string {
	for _, key := range [][]byte{activeKey, wantedKey} {
		if p, source := s.read(key); p.Digest == digest {
			return string(source)
		}
	}
	return ""
}

// Want stores a program for the next batch to try.
func (s Slots) Want(source string, language, act uint64) {
	text := []byte(source)
	s.write(wantedKey, Program{Digest: sha256.Sum256(text), Language: language, Act: act}, text)
}

// Activate makes the wanted program the active one, from batch n on.
func (s Slots) Activate(n uint64) {
	p, source := s.read(wantedKey)
	p.Since = n
	s.write(activeKey, p, source)
	s.Discard()
}

// Discard forgets the wanted program.
func (s Slots) Discard() { s.Store.ForceMark(wantedKey, nil) }

// read returns the contents of a slot. The source is valid until the state next changes.
func (s Slots) read(key []byte) (p Program, source []byte) {
	value, _ := s.Store.Mark(key)
	if len(value) == 0 {
		return Program{}, nil
	}

	r := crypto.NewReader(value)
	p.Digest = r.Digest()
	p.Language = r.U64()
	p.Act = r.U64()
	p.Since = r.U64()
	return p, r.Bytes()
}

func (s Slots) write(key []byte, p Program, source []byte) {
	value := crypto.AppendU64(p.Digest[:], p.Language)
	value = crypto.AppendU64(value, p.Act)
	value = crypto.AppendU64(value, p.Since)
	s.Store.ForceMark(key, crypto.AppendBytes(value, source))
}
