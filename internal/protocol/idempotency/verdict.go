package idempotency

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The encodings in this file are replicated state (docs/internals/encoding.md).

// A Code says why an attempt was not executed.
type Code uint8

// Values of Code.
const (
	Repeated Code = iota + 1 // Repeated means that an earlier attempt has executed the operation.
	Reused                   // Reused means that the key belongs to another operation.
	Full                     // Full means that the key is new, and that there is no room to remember it.
	Stale                    // Stale means that the key is unknown, but may have been known when the attempt was made.
)

// A Verdict is the value in the result of an attempt whose status is REJECTED.
type Verdict struct {
	Code     Code
	First    *Record   // First is set if the code is Repeated.
	Shortage *Shortage // Shortage is set if the code is Full, from version 8 of the rules on.
}

// Bytes returns the encoding of v.
func (v Verdict) Bytes() []byte {
	b := []byte{byte(v.Code)}
	switch v.Code {
	case Repeated:
		return v.First.appendMessage(b)
	case Full:
		return v.Shortage.Append(b)
	default:
		return b
	}
}

// VerdictOf returns the verdict in a result, which the verdict aliases. Its code is 0 if the result has none, as when
// another request has taken the attempt's number.
func VerdictOf(r *request.Result) Verdict {
	if r.Status != request.StatusRejected || len(r.Value) == 0 {
		return Verdict{}
	}

	switch code := Code(r.Value[0]); code {
	case Repeated:
		if first := ParseRecord(r.Value[1:]); first != nil {
			return Verdict{Code: code, First: first}
		}
	case Full:
		return Verdict{Code: code, Shortage: ParseShortage(r.Value[1:])}
	case Reused, Stale:
		return Verdict{Code: code}
	}
	return Verdict{}
}

// An OpDigest identifies the operation of a key. It does not depend on the cluster's id.
type OpDigest [16]byte

// DigestOfOp returns the digest of an operation.
func DigestOfOp(op []byte) OpDigest {
	sum := sha256.Sum256(op)
	return OpDigest(sum[:])
}

// MaxKept is how many bytes of a result are remembered with its key. A tombstone is no smaller.
const MaxKept = 40

// BeginningsSince is the first version of the rules in which a record keeps the beginning of a long result.
const BeginningsSince = 8

// MaxBeginning is the most that KeepWithBeginning makes a stored record larger than Keep does, in bytes.
const MaxBeginning = 1 + MaxKept

// A Record describes the request that has executed a key's operation.
type Record struct {
	Op     OpDigest
	Client string
	Result request.Result // Result has the request's number and batch, and the status OK.

	// Beginning holds the first bytes of a result of which Result is the tombstone. It is empty if the record was made
	// under version 7 of the rules.
	Beginning []byte
}

// Verdict returns the verdict on a later attempt with the record's key.
func (r *Record) Verdict(op OpDigest) Verdict {
	if op != r.Op {
		return Verdict{Code: Reused}
	}
	return Verdict{Code: Repeated, First: r}
}

// Keep sets the record's result, or its tombstone if it is too large. That is all that version 7 of the rules keeps.
func (r *Record) Keep(cluster crypto.ClusterID, value []byte) {
	if len(value) <= MaxKept {
		r.Result.Value = value
		return
	}

	r.Result.Tombstone = true
	r.Result.Digest = cluster.ValueDigest(value)
	r.Result.Size = uint64(len(value))
}

// KeepWithBeginning is like Keep, but also keeps the beginning of a long result. That is where an application says
// whether it has refused the operation.
func (r *Record) KeepWithBeginning(cluster crypto.ClusterID, value []byte) {
	r.Keep(cluster, value)
	if r.Result.Tombstone {
		r.Beginning = value[:MaxKept:MaxKept]
	}
}

// A record has two encodings, which differ only if it has a beginning. In the table, other records follow it, so it
// has to announce the beginning. In a verdict or a signed answer, the beginning comes last and unannounced.

// Append appends the encoding under which r is stored.
func (r *Record) Append(b []byte) []byte {
	b = r.appendRequest(b)
	if len(r.Beginning) > 0 { // No tombstone has so small a size, so the two cannot be confused.
		b = binary.AppendUvarint(b, uint64(len(r.Beginning))<<1|1)
		b = append(b, r.Beginning...)
	}
	return r.appendResult(b)
}

// Bytes returns the encoding under which r is sent to clients.
func (r *Record) Bytes() []byte { return r.appendMessage(nil) }

func (r *Record) appendMessage(b []byte) []byte {
	b = r.appendRequest(b)
	b = r.appendResult(b)
	return append(b, r.Beginning...)
}

func (r *Record) appendRequest(b []byte) []byte {
	b = append(b, r.Op[:]...)
	b = binary.AppendUvarint(b, r.Result.N)
	b = binary.AppendUvarint(b, r.Result.Number)
	b = binary.AppendUvarint(b, uint64(len(r.Client)))
	return append(b, r.Client...)
}

func (r *Record) appendResult(b []byte) []byte {
	// The lowest bit of the result's size says whether a digest stands in for the result.
	if r.Result.Tombstone {
		b = binary.AppendUvarint(b, r.Result.Size<<1|1)
		return append(b, r.Result.Digest[:]...)
	}
	b = binary.AppendUvarint(b, uint64(len(r.Result.Value))<<1)
	return append(b, r.Result.Value...)
}

// CutRecord decodes the stored record at the start of b, and returns the bytes that follow it. The record aliases b,
// and is nil if b is malformed.
func CutRecord(b []byte) (r *Record, rest []byte) {
	d := decoder{rest: b}
	r = d.request()

	size := d.number()
	if size&1 == 1 && size>>1 <= MaxKept {
		r.Beginning = d.take(size >> 1)
		size = d.number()
	}
	d.result(&r.Result, size)

	if d.failed {
		return nil, nil
	}
	return r, d.rest
}

// ParseRecord is the inverse of Record.Bytes. The record aliases b, and is nil if b is malformed.
func ParseRecord(b []byte) *Record {
	d := decoder{rest: b}
	r := d.request()
	d.result(&r.Result, d.number())
	if d.failed {
		return nil
	}

	if r.Result.Tombstone && len(d.rest) > 0 {
		r.Beginning = d.take(uint64(min(len(d.rest), MaxKept)))
	}
	return r
}

// A decoder reads varints and bytes, and remembers whether any were missing.
type decoder struct {
	rest   []byte
	failed bool
}

// request reads the part of a record that precedes its result.
func (d *decoder) request() *Record {
	r := &Record{Result: request.Result{Status: request.StatusOK}}
	copy(r.Op[:], d.take(uint64(len(r.Op))))
	r.Result.N = d.number()
	r.Result.Number = d.number()
	r.Client = string(d.take(d.number()))
	return r
}

// result reads a result or its digest, given the number that precedes them.
func (d *decoder) result(r *request.Result, size uint64) {
	if size&1 == 0 {
		r.Value = d.take(size >> 1)
		return
	}

	r.Tombstone = true
	r.Size = size >> 1
	copy(r.Digest[:], d.take(uint64(len(r.Digest))))
}

func (d *decoder) number() uint64 {
	x, size := binary.Uvarint(d.rest)
	if size <= 0 {
		*d = decoder{failed: true}
		return 0
	}

	d.rest = d.rest[size:]
	return x
}

func (d *decoder) take(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		*d = decoder{failed: true}
		return nil
	}

	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

// ExplainReused is what every entrance says about the verdict Reused. A true repeat gets that verdict too if its bytes
// differ, so the text must not simply advise a new key.
func ExplainReused(key string) string {
	return fmt.Sprintf("the idempotency key %q was already used for another operation, so this one was not executed; "+
		"an earlier write under this key was executed, so only a different write needs a new key, and a repeat under a "+
		"new key would be executed twice (see docs/api.md#retries)", key)
}

// ExplainFull is what every entrance says about the verdict Full if it has no Shortage.
const ExplainFull = "the write was not executed, because the cluster has no room for another of this caller's " +
	"idempotency keys; try again when older keys have expired, or have the administrators shorten " +
	"idempotency_retention or raise idempotency_memory (see docs/api.md#retries)"
