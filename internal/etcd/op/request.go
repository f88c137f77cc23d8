package op

import (
	"bytes"
	"cmp"
)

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
	// Limit, if positive, is the maximum number of pairs that a Range returns. To learn whether there are more than n,
	// ask for n+1.
	Limit int64
	// Order applies to a Range before Limit does. If it is not by key and Limit is 0, the pairs stay in key order, and a
	// page omits those that would come after the candidate in Op.Best.
	Order Order
	// These four filters apply to the pairs of a Range before Limit does. They do not affect the count.
	MinMod, MaxMod, MinCreate, MaxCreate int64
	// KeysOnly makes a Range omit the values, and CountOnly makes it omit the pairs.
	KeysOnly, CountOnly bool
	// Abridged makes an extended Range replace all but the first ExcerptBytes of a value with a reference to the value.
	// An abridged page in key order that has references in Op.Best returns their contrasts instead of a range. Only
	// proxies of release 0.4 set it; see frozen_v3_reads.go.
	Abridged bool

	// Value and Lease are what a Put stores, unless IgnoreValue or IgnoreLease makes it keep the current one.
	// For a Range, a Lease other than 0 is a further filter.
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

// RangeCompares returns the comparisons in all branches of q that name a range of keys.
func (q *Request) RangeCompares() (all []*Compare) {
	for i := range q.Compares {
		if !q.Compares[i].Single() {
			all = append(all, &q.Compares[i])
		}
	}
	for _, branch := range [][]Request{q.Success, q.Failure} {
		for i := range branch {
			all = append(all, branch[i].RangeCompares()...)
		}
	}
	return all
}

// An Order says how pairs are sorted. Pairs that compare equal stay in ascending order of their keys.
type Order struct {
	By         uint8
	Descending bool
}

// The fields by which pairs can be sorted have the same numbers as in etcd's API.
const (
	ByKey = iota
	ByVersion
	ByCreate
	ByMod
	ByValue
)

// Compare returns -1 if a comes before b, +1 if it comes after b, and otherwise 0.
func (o Order) Compare(a, b Pair) int {
	if o.Descending {
		a, b = b, a
	}
	switch o.By {
	case ByVersion:
		return cmp.Compare(a.Version, b.Version)
	case ByCreate:
		return cmp.Compare(a.Create, b.Create)
	case ByMod:
		return cmp.Compare(a.Mod, b.Mod)
	case ByValue:
		return bytes.Compare(a.Value, b.Value)
	}
	return bytes.Compare(a.Key, b.Key)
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
	Checked  Checked
}

// Checked says that at Revision, a comparison held for all keys below Below, or for all keys if Below is empty. Of
// those keys, only the ones that have been put since are examined. A false claim weakens only the caller's own request.
type Checked struct {
	Revision int64
	Below    []byte
}
