package op

import "bytes"

// A Span is a set of keys, in etcd's notation. If End is empty, it holds only Key. If End is a single zero byte, it
// holds Key and all greater keys. Otherwise it holds the keys from Key up to, but not including, End.
type Span struct{ Key, End []byte }

// Single reports whether s names one key rather than a range.
func (s Span) Single() bool { return len(s.End) == 0 }

// Unbounded reports whether s holds all keys from s.Key onwards.
func (s Span) Unbounded() bool { return len(s.End) == 1 && s.End[0] == 0 }

// Contains reports whether key is in s.
func (s Span) Contains(key []byte) bool {
	if s.Single() {
		return bytes.Equal(key, s.Key)
	}
	return bytes.Compare(key, s.Key) >= 0 && (s.Unbounded() || bytes.Compare(key, s.End) < 0)
}

// RequestKind says which of etcd's calls a Request is.
type RequestKind uint8

// The kinds of request. Validate rejects the zero value with ErrKeyNotFound, as etcd rejects an empty RequestOp.
const (
	Range RequestKind = iota + 1
	Put
	Delete
	Txn
)

// A Request is one of etcd's key-value requests, on its own or inside a transaction. The fields mean what they mean
// in etcd. Fields that its Kind does not use are not encoded.
type Request struct {
	Kind RequestKind
	// Span holds the keys of a Range or Delete. A Put uses only Key.
	Span

	// Revision is the revision that a Range reads. If it is 0 or less, the Range reads the latest.
	Revision int64
	// Limit, if positive, is the maximum number of pairs that a Range returns. Pairs always come in ascending order of
	// their keys. To sort them differently, ask for all of them. To learn whether there are more than n, ask for n+1.
	Limit int64
	// These four filters apply to the pairs of a Range before Limit does. They do not affect the count.
	MinMod, MaxMod, MinCreate, MaxCreate int64
	// KeysOnly makes a Range omit the values, and CountOnly makes it omit the pairs.
	KeysOnly, CountOnly bool

	// Value and Lease are what a Put stores, unless IgnoreValue or IgnoreLease makes it keep the current one.
	Value                    []byte
	Lease                    int64
	IgnoreValue, IgnoreLease bool
	// PrevKV makes a Put or Delete return the pairs that it replaced.
	PrevKV bool

	// A Txn executes Success if all of Compares hold, and Failure otherwise.
	Compares         []Compare
	Success, Failure []Request
}

// Branch returns the requests that a Txn executes, depending on whether its comparisons held.
func (q *Request) Branch(succeeded bool) []Request {
	if succeeded {
		return q.Success
	}
	return q.Failure
}

func (q *Request) readOnly() bool {
	if q.Kind != Txn {
		return q.Kind == Range
	}
	for _, branch := range [][]Request{q.Success, q.Failure} {
		for i := range branch {
			if !branch[i].readOnly() {
				return false
			}
		}
	}
	return true
}

// Target is the field of a pair that a comparison examines.
type Target uint8

// The targets have the same numbers as in etcd's API.
const (
	TargetVersion Target = iota
	TargetCreate
	TargetMod
	TargetValue
	TargetLease
)

// Relation is how the target of a comparison must relate to its operand.
type Relation uint8

// The relations have the same numbers as in etcd's API.
const (
	Equal Relation = iota
	Greater
	Less
	NotEqual
)

// A Compare holds if the Target of every existing key in Span has the given Relation to the operand. The operand is
// Value for TargetValue, and Number for all other targets. If no key exists, a comparison of values fails, and any
// other comparison uses 0.
type Compare struct {
	Span
	Target   Target
	Relation Relation
	Number   int64
	Value    []byte
}
