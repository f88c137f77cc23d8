package etcd

import (
	"encoding/binary"
	"fmt"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file defines the entries of the replicated state. The first byte of an entry's key says what it is.
const (
	leasePrefix  = 'l'
	metaPrefix   = 'm'
	recordPrefix = 'r'
)

// stateFormat is the first byte of the entry that holds the metadata.
const stateFormat = 1

var metaKey = []byte{metaPrefix}

// A readMeta holds the parts of the metadata on which reads depend. Most are points in the history.
type readMeta struct {
	revision int64
	// compacted is the oldest revision that a range may ask for.
	compacted int64
	// raised is the revision that the store was last raised to. Events before it are not available.
	raised int64
	// swept is the position of the next record to sweep. All records from there on exist, and so does the last
	// version of each key before it.
	swept op.Position
	// refused is the number of bytes that the last put or grant needed, if it was refused for lack of space. Otherwise it
	// is 0.
	refused int64
}

// meta is the store's metadata: the part of the state that does not belong to any key or lease.
type meta struct {
	readMeta
	// timeUS is the agreed time of the last batch, and clockUS is the lease clock at that time.
	timeUS, clockUS int64
	// aged is a revision that is old enough to be swept. aging is the revision that the store had when the lease clock
	// read agingSinceUS. Once enough time has passed since then, its value moves to aged.
	aged, aging, agingSinceUS int64
}

var initialMeta = meta{readMeta: readMeta{revision: 1, swept: op.Position{Revision: 1}}}

// numbers lists the fields that are stored in eight bytes each, in the order of the encoding.
func (m *meta) numbers() [10]*int64 {
	return [...]*int64{
		&m.revision, &m.compacted, &m.raised, &m.timeUS, &m.clockUS, &m.aged, &m.aging, &m.agingSinceUS,
		&m.refused, &m.swept.Revision,
	}
}

// saveMeta cannot fail, because the entry has a fixed size and is the first one that the application creates.
func (a *App) saveMeta(st statemachine.State) {
	b := append(a.buf[:0], stateFormat)
	for _, v := range a.meta.numbers() {
		b = binary.BigEndian.AppendUint64(b, uint64(*v))
	}
	a.buf = binary.BigEndian.AppendUint16(b, a.meta.swept.Index)
	st.Put(metaKey, a.buf)
}

func parseMeta(b []byte) (m meta, err error) {
	numbers := m.numbers()
	if len(b) != 1+8*len(numbers)+2 || b[0] != stateFormat {
		return m, fmt.Errorf("the state is not in format %d of the etcd application; "+
			"check state_machine, or upgrade the server", stateFormat)
	}

	for i, v := range numbers {
		*v = int64(binary.BigEndian.Uint64(b[1+8*i:]))
	}
	m.swept.Index = binary.BigEndian.Uint16(b[len(b)-2:])
	return m, nil
}

// A recordKey holds the prefix, the revision and the index of a record.
type recordKey [1 + 8 + 2]byte

// at sets k to the key of the record at p, and returns it.
func (k *recordKey) at(p op.Position) []byte {
	k[0] = recordPrefix
	binary.BigEndian.PutUint64(k[1:], uint64(p.Revision))
	binary.BigEndian.PutUint16(k[9:], p.Index)
	return k[:]
}

func (k *recordKey) position() op.Position {
	return op.Position{Revision: int64(binary.BigEndian.Uint64(k[1:])), Index: binary.BigEndian.Uint16(k[9:])}
}

type recordKind byte

const (
	putRecord recordKind = iota + 1
	deleteRecord
	// A gapRecord marks where the revision was raised, so that the sweep can skip the revisions that never existed.
	gapRecord
	// A runRecord deletes several keys; see run.go.
	runRecord
)

// A record is one change. Its kind says which of the other fields are set.
type record struct {
	kind recordKind
	// A put uses all fields of the pair, and a deletion uses Key and Mod. Mod is not stored, because it is part of the
	// record's key.
	op.Pair
	run      deletionRun
	raisedTo int64 // raisedTo is the revision after a gap.
}

// entryOverhead is the space that a record takes up in the state, in addition to its encoding.
const entryOverhead = statemachine.EntryOverhead + len(recordKey{})

// deletionSize returns the space needed to delete the given number of keys, whose lengths add up to keyBytes.
func deletionSize(keys, keyBytes int) int { return keys*(entryOverhead+1) + keyBytes }

// append appends the encoding of r to b.
func (r *record) append(b []byte) []byte {
	b = append(b, byte(r.kind))

	switch r.kind {
	case deleteRecord:
		return append(b, r.Key...)
	case gapRecord:
		return appendVarints(b, r.raisedTo)
	case runRecord:
		return appendVarints(b, int64(r.run.first), r.run.keys, r.run.lease)
	default:
		b = appendVarints(b, r.Create, r.Version, r.Lease, int64(len(r.Key)))
		b = append(b, r.Key...)
		return append(b, r.Value...)
	}
}

func appendVarints(b []byte, numbers ...int64) []byte {
	for _, v := range numbers {
		b = binary.AppendVarint(b, v)
	}
	return b
}

// parseRecord decodes a record, and reports false if b is malformed. The record aliases b.
func parseRecord(b []byte, revision int64) (r record, ok bool) {
	if len(b) < 2 {
		return r, false
	}

	r.kind = recordKind(b[0])
	r.Mod = revision
	b = b[1:]

	ok = true
	number := func() int64 {
		v, n := binary.Varint(b)
		b = b[max(n, 0):]
		ok = ok && n > 0
		return v
	}

	switch r.kind {
	case deleteRecord:
		r.Key = b
	case gapRecord:
		r.raisedTo = number()
	case runRecord:
		r.run.first = ordinal(number())
		r.run.keys = number()
		r.run.lease = number()
	case putRecord:
		r.Create = number()
		r.Version = number()
		r.Lease = number()
		keyLen := number()
		if keyLen < 1 || keyLen > int64(len(b)) {
			return r, false
		}
		r.Key = b[:keyLen:keyLen]
		r.Value = b[keyLen:]
	default:
		ok = false
	}
	return r, ok
}

// record returns the record at p, and reports whether there is one. It is valid until the state next changes.
func (a *App) record(st statemachine.View, p op.Position) (record, bool) {
	b, _ := st.Get(a.key.at(p))
	return parseRecord(b, p.Revision)
}

// pair returns the version of a key that the index lists under s.
func (a *App) pair(st statemachine.View, s ordinal) op.Pair {
	r, ok := a.record(st, s.position())
	if !ok {
		panic(fmt.Sprintf("etcd application: the index lists a record at %v, but the state has none", s.position()))
	}
	return r.Pair
}

const (
	leaseKeySize   = 1 + 8 // the prefix and the id
	leaseValueSize = 8 + 8 // the TTL and the deadline, which are followed by the owner
)

func leaseKey(id int64) []byte {
	key := make([]byte, 0, leaseKeySize)
	key = append(key, leasePrefix)
	return binary.BigEndian.AppendUint64(key, uint64(id))
}

// saveLease writes l to the state. It reports false if the state has no room for a new lease. Replacing one always
// succeeds.
func (a *App) saveLease(st statemachine.State, l *lease) bool {
	a.buf = binary.BigEndian.AppendUint64(a.buf[:0], uint64(l.ttl))
	a.buf = binary.BigEndian.AppendUint64(a.buf, uint64(l.deadlineUS))
	a.buf = append(a.buf, l.owner...)
	return st.Put(leaseKey(l.id), a.buf)
}

func parseLease(key, value []byte) (*lease, bool) {
	if len(key) != leaseKeySize || len(value) < leaseValueSize {
		return nil, false
	}

	number := func(b []byte) int64 { return int64(binary.BigEndian.Uint64(b)) }
	owner := string(value[leaseValueSize:])
	return &lease{id: number(key[1:]), ttl: number(value), deadlineUS: number(value[8:]), owner: owner}, true
}
