package replay

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/statemachine"
)

// The effects of a batch are recorded on the hot path and stay in memory until the next save, so
// their encoding (docs/internals/log-format.md) is compact. Most applications store a part of the operation and
// give most operations the same result. Neither is copied: the log has the operations already.

// The kinds of entries in storage.Effects.Data.
const (
	// These three kinds have a key and a value with four-byte lengths. They are still read, but no longer written.
	effectWidePut    = 1
	effectWideDelete = 2
	effectWideResult = 3

	effectPut     = 4 // effectPut has a key and a value.
	effectPutTail = 5 // effectPutTail has a key, an operation's index and a length. The value is that operation's tail.
	effectDelete  = 6 // effectDelete has a key.
	effectResults = 7 // effectResults has a result, and the number of consecutive operations that return it.
	effectEmit    = 8 // effectEmit has the topic and the data of an event.

	effectSetTimer    = 9  // effectSetTimer has a timer's key, and its time in eight bytes.
	effectCancelTimer = 10 // effectCancelTimer has a timer's key.

	effectConclude = 11 // effectConclude has the reason why a program was not activated, which is empty if it was.
)

// maxEntryOverhead is the maximum number of bytes that an entry takes in addition to its key and value.
const maxEntryOverhead = 1 + 3*binary.MaxVarintLen32

// recordingState is a State that records the writes of one batch.
type recordingState struct {
	statemachine.State
	ops     []statemachine.Op
	results *statemachine.Results

	buf     []byte
	room    int // room bounds the length of buf.
	dropped int // dropped is the total size of the entries that did not fit. If it is not 0, buf is incomplete.
}

// begin starts an entry of the given kind whose first field is first. It reports false, and counts the entry as
// dropped, if there is no room for the entry. more is the size of its remaining data, in bytes.
func (s *recordingState) begin(kind byte, first []byte, more int) bool {
	if size := maxEntryOverhead + len(first) + more; s.dropped > 0 || len(s.buf)+size > s.room {
		s.dropped += size
		return false
	}
	s.buf = appendSized(append(s.buf, kind), first)
	return true
}

func appendSized(b, data []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(data))), data...)
}

// Put records the write before performing it, because key and value may alias the state.
func (s *recordingState) Put(key, value []byte) bool {
	end := len(s.buf)
	dropped := s.dropped
	// An application that adds results as it goes is working on the first operation that has no result yet. If value is a
	// slice of that operation, the comparison takes constant time.
	op := s.results.Len()
	if op < len(s.ops) && bytes.HasSuffix(s.ops[op].Data, value) {
		if s.begin(effectPutTail, key, 0) {
			s.buf = binary.AppendUvarint(binary.AppendUvarint(s.buf, uint64(op)), uint64(len(value)))
		}
	} else if s.begin(effectPut, key, len(value)) {
		s.buf = appendSized(s.buf, value)
	}
	if s.State.Put(key, value) {
		return true
	}
	s.buf = s.buf[:end]
	s.dropped = dropped
	return false
}

// Delete implements statemachine.State.
func (s *recordingState) Delete(key []byte) {
	s.begin(effectDelete, key, 0)
	s.State.Delete(key)
}

// AppVersion lets statemachine.VersionOf see through the wrapper.
func (s *recordingState) AppVersion() uint64 { return statemachine.VersionOf(s.State) }

// RulesVersion passes on the version of the rules, for statemachine.RulesVersionOf.
func (s *recordingState) RulesVersion() uint64 { return statemachine.RulesVersionOf(s.State) }

// Floor returns the floor that the last rollback has set, for statemachine.FloorOf.
func (s *recordingState) Floor() int64 { return statemachine.FloorOf(s.State) }

// addResults records the results of the batch.
func (s *recordingState) addResults() {
	for i, n := 0, s.results.Len(); i < n; {
		result := s.results.Get(i)
		count := 1
		for i+count < n && bytes.Equal(s.results.Get(i+count), result) {
			count++
		}
		if s.begin(effectResults, result, 0) {
			s.buf = binary.AppendUvarint(s.buf, uint64(count))
		}
		i += count
	}
}

// Repeat applies the recorded writes of a batch to st, and adds its recorded results to r.
func Repeat(e *storage.Effects, ops []statemachine.Op, st statemachine.State, r *statemachine.Results) {
	for in := (effectsReader{rest: e.Data}); len(in.rest) > 0; {
		if !in.repeatEntry(ops, st, r) {
			panic(fmt.Sprintf("the effects that were saved for batch %d do not fit the state", e.N))
		}
	}
}

// An effectsReader decodes the effects of a batch. After an error, it returns zero values.
type effectsReader struct {
	rest   []byte
	wide   bool // wide is set if the current entry uses four-byte numbers.
	failed bool
}

// number reads a number that must not exceed limit.
func (in *effectsReader) number(limit int) int {
	v := uint64(0)
	size := 0
	switch {
	case !in.wide:
		v, size = binary.Uvarint(in.rest)
	case len(in.rest) >= 4:
		v = uint64(binary.BigEndian.Uint32(in.rest))
		size = 4
	}
	if size <= 0 || limit < 0 || v > uint64(limit) {
		in.rest = nil
		in.failed = true
		return 0
	}
	in.rest = in.rest[size:]
	return int(v)
}

func (in *effectsReader) bytes() []byte {
	n := in.number(len(in.rest))
	if n > len(in.rest) {
		in.rest = nil
		in.failed = true
		return nil
	}
	b := in.rest[:n]
	in.rest = in.rest[n:]
	return b
}

// repeatEntry applies the next entry. It reports false if the entry is malformed or does not fit the batch or the
// state.
func (in *effectsReader) repeatEntry(ops []statemachine.Op, st statemachine.State, r *statemachine.Results) bool {
	kind := in.rest[0]
	in.rest = in.rest[1:]
	in.wide = kind <= effectWideResult
	first := in.bytes()
	var value []byte
	if in.wide || kind == effectPut || kind == effectEmit {
		value = in.bytes()
	}
	switch kind {
	case effectPutTail:
		op := in.number(len(ops) - 1)
		if in.failed {
			return false
		}
		data := ops[op].Data
		value = data[len(data)-in.number(len(data)):]
		return !in.failed && st.Put(first, value)
	case effectPut, effectWidePut:
		return !in.failed && st.Put(first, value)
	case effectDelete, effectWideDelete:
		if !in.failed {
			st.Delete(first)
		}
	case effectSetTimer:
		at := in.bytes()
		return len(at) == 8 && statemachine.SetTimer(st, first, int64(binary.BigEndian.Uint64(at))) == nil
	case effectCancelTimer:
		if !in.failed {
			statemachine.CancelTimer(st, first)
		}
	case effectConclude:
		deploying, ok := st.(deployment.State)
		if in.failed || !ok {
			return false
		}
		deploying.Conclude(string(first))
	case effectResults:
		for range in.number(len(ops) - r.Len()) {
			r.Add(first)
		}
	case effectEmit:
		if !in.failed {
			statemachine.Emit(st, string(first), value)
		}
	case effectWideResult:
		r.Add(value)
	default:
		return false
	}
	return !in.failed
}
