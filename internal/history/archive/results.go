package archive

import (
	"encoding/binary"
	"iter"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Outcome encodes the outcome of a request: its status, and whether this batch executed it.
func Outcome(status request.Status, executed bool) byte {
	if executed {
		return byte(status)<<1 | 1
	}
	return byte(status) << 1
}

// Values decodes the results or the events of a batch.
type Values struct {
	Rest   []byte
	Failed bool // Failed is set if the list is missing or malformed, or if the reader has gone past its end.
}

func (v *Values) length() uint64 {
	n, size := binary.Uvarint(v.Rest)
	if size <= 0 || (size > 1 && v.Rest[size-1] == 0) { // Only the shortest encoding is valid.
		*v = Values{Failed: true}
		return 0
	}
	v.Rest = v.Rest[size:]
	return n
}

func (v *Values) take(n uint64) []byte {
	if n > uint64(len(v.Rest)) {
		*v = Values{Failed: true}
		return nil
	}
	b := v.Rest[:n:n]
	v.Rest = v.Rest[n:]
	return b
}

// Bytes returns the next string of bytes, such as a topic.
func (v *Values) Bytes() []byte { return v.take(v.length()) }

// Value returns the next result, or the data of an event. For a value that was too large to keep, it returns the size
// and the digest instead.
func (v *Values) Value() (value []byte, size uint64, digest crypto.Digest) {
	size = v.length()
	if size <= protocol.MaxFollowed {
		return v.take(size), 0, digest
	}
	copy(digest[:], v.take(uint64(len(digest))))
	return nil, size, digest
}

// AppendAnswer appends to Link.Answers the result of the request at the given index in its batch. The indexes must
// ascend.
func AppendAnswer(b []byte, index int, r *request.Result) []byte {
	b = crypto.AppendU64(crypto.AppendU32(b, uint32(index)), r.N)
	if r.Tombstone {
		return crypto.AppendU64(append(append(b, 1), r.Digest[:]...), r.Size)
	}
	return crypto.AppendBytes(append(b, 0), r.Value)
}

// readAnswer fills in r from the start of answers, if the answer there has the given index, and returns the rest.
func readAnswer(answers []byte, index int, r *request.Result) (rest []byte, ok bool) {
	if len(answers) < 4 || binary.BigEndian.Uint32(answers) != uint32(index) {
		return answers, false
	}

	in := crypto.NewReader(answers[4:])
	r.N = in.U64()
	kind := in.U8()
	if r.Tombstone = kind == 1; r.Tombstone {
		r.Digest = in.Digest()
		r.Size = in.U64()
	} else {
		r.Value = in.Bytes()
	}

	if in.Err() != nil || kind > 1 {
		return answers, false
	}
	return answers[len(answers)-in.Len():], true
}

// An Item is one request of a record.
type Item struct {
	request.Request
	Index    int // Index is the request's position in the batch.
	Group    *request.GroupView
	Executed bool // Executed is set if this batch executed the request, as opposed to skipping it.

	// Result always has the number and the status. The other fields are valid only if Known is set. A tombstone's digest
	// belongs to the record's cluster.
	Result request.Result
	Known  bool
}

// Applied reports whether the application executed the request.
func (it *Item) Applied() bool { return it.Executed && it.Kind == request.KindOperation }

// Items yields the requests of b, which is the result of r.Parse, with their results. It reuses the item.
func (r *Record) Items(b *message.Batch) iter.Seq[*Item] {
	var answers []byte
	if r.Parts.Has(Proof) {
		answers = r.Link.Answers
	}
	return func(yield func(*Item) bool) { r.walk(b, answers, yield) }
}

// walk passes each request to yield. It reports whether it reached the end of the requests, results and answers.
func (r *Record) walk(b *message.Batch, answers []byte, yield func(*Item) bool) bool {
	results := Values{Rest: r.Results}
	var it Item
	for i := 0; b != nil && i < len(b.Groups); i++ {
		it.Group = &b.Groups[i]
		for cur := it.Group.Cursor(); cur.Next(&it.Request); it.Index++ {
			outcome := r.Outcomes[it.Index]
			res := &it.Result
			it.Executed = outcome&1 == 1
			*res = request.Result{Number: it.Number, Status: request.Status(outcome >> 1)}
			if it.Applied() {
				res.Value, res.Size, res.Digest = results.Value()
				res.N = r.Header.N
				res.Tombstone = res.Size > 0
				it.Known = !results.Failed
			} else {
				answers, it.Known = readAnswer(answers, it.Index, res)
			}

			if !yield(&it) {
				return false
			}
		}
	}
	return len(results.Rest)+len(answers) == 0
}
