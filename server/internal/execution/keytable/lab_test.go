package keytable

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// executed is the code of an attempt that gets no verdict.
const executed idempotency.Code = 0

// A lab runs batches through a table, and is its host. The result of an operation is the operation itself.
type lab struct {
	*Table
	t *testing.T

	stored   map[string][]byte
	accesses int // accesses counts the reads and writes of system entries.

	limits   rules.KeyLimits
	version  uint64
	unsigned bool
	owners   map[string]string // owners holds the organisations of the names.

	batch         uint64
	now, previous time.Duration
}

type try struct {
	client, key, op string
	since           uint64
	signer          byte
}

func newLab(t *testing.T, limits rules.KeyLimits) *lab {
	l := &lab{t: t, stored: map[string][]byte{}, limits: limits, version: rules.RetentionsSince, now: 500_000 * time.Hour}
	l.reload()
	return l
}

func (l *lab) reload() { l.Table = Load(l) }

func (l *lab) Mark(key []byte) ([]byte, bool) {
	l.accesses++
	value, ok := l.stored[string(key)]
	return value, ok
}

func (l *lab) ForceMark(key, value []byte) {
	l.accesses++
	l.stored[string(key)] = bytes.Clone(value)
}

func (l *lab) DeleteMark(key []byte) {
	l.accesses++
	delete(l.stored, string(key))
}

func (l *lab) Settings() Settings {
	return Settings{KeyLimits: l.limits, Version: l.version, Signed: !l.unsigned}
}

func (l *lab) Organisations() int                { return len(rules.Owners(l.owners).Names()) }
func (l *lab) OrganisationOf(name string) string { return l.owners[name] }

func (l *lab) usage() Usage        { return l.Usage(l.now.Microseconds()) }
func (l *lab) warnings() []Warning { return l.Warnings(l.now.Microseconds(), 8) }

func (l *lab) digest() string {
	digest := sha256.New()
	for _, key := range slices.Sorted(maps.Keys(l.stored)) {
		digest.Write(crypto.AppendBytes(crypto.AppendString(nil, key), l.stored[key]))
	}
	return fmt.Sprintf("%x", digest.Sum(nil))
}

// sign returns an attempt that is made now.
func (l *lab) sign(client, key, op string) try {
	return try{client: client, key: key, op: op, since: l.batch}
}

func (l *lab) begin(requests int) {
	l.batch++
	l.now += time.Microsecond
	l.Begin(Batch{N: l.batch, TimeUS: l.now.Microseconds(), PreviousUS: l.previous.Microseconds(), Requests: requests})
	l.previous = l.now
}

func (l *lab) run(tries ...try) (verdicts []idempotency.Verdict) {
	l.begin(len(tries))
	for i, x := range tries {
		header := idempotency.Header{Key: idempotency.DigestOf(x.key), Since: x.since}
		a := Attempt{Request: &request.Request{Number: uint64(i), Op: []byte(x.op), Key: header.Bytes()}, Client: x.client}
		if !l.unsigned {
			a.Signer = bytes.Repeat([]byte{x.signer}, 32)
		}

		v := l.Admit(a)
		if v.Code == executed && l.version >= rules.RetentionsSince {
			v.First.KeepWithBeginning(crypto.ClusterID{}, a.Request.Op)
		} else if v.Code == executed {
			v.First.Keep(crypto.ClusterID{}, a.Request.Op)
		}
		verdicts = append(verdicts, v)
	}
	l.Commit()
	return verdicts
}

// set runs a batch that sets the retention of a name.
func (l *lab) set(name string, retention time.Duration) {
	l.begin(1)
	l.SetRetention(name, retention)
	l.Commit()
}

func (l *lab) want(want idempotency.Code, x try) *idempotency.Record {
	l.t.Helper()
	v := l.run(x)[0]
	if v.Code != want {
		l.t.Fatalf("%+v got the verdict %d in batch %d, want %d", x, v.Code, l.batch, want)
	}
	return v.First
}

// busy lets time pass while the cluster keeps ordering batches.
func (l *lab) busy(d time.Duration) {
	for end := l.now + d; l.now < end; l.now += min(rules.MinKeyGrace/4, end-l.now) {
		l.run()
	}
}

// write makes an attempt with a new key.
func (l *lab) write(client string) idempotency.Verdict {
	return l.run(l.sign(client, fmt.Sprint("key ", l.batch), "OK"))[0]
}

// fill adds keys of a client until one is refused, and returns their number.
func (l *lab) fill(client string) (added int) {
	for l.write(client).Code == executed {
		added++
	}
	return added
}

// load makes a client write for some time, with the given number of new keys in each second, which must all fit.
func (l *lab) load(client string, perSecond int, d time.Duration) {
	l.t.Helper()
	for range d / time.Second {
		tries := make([]try, perSecond)
		for i := range tries {
			tries[i] = l.sign(client, fmt.Sprint("key ", l.batch, i), "OK")
		}

		for _, v := range l.run(tries...) {
			if v.Code != executed {
				l.t.Fatalf("%s got the verdict %d in batch %d: %+v", client, v.Code, l.batch, v.Shortage)
			}
		}
		l.now += time.Second
	}
}
