package keytable

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

type marks map[string][]byte

func (m marks) Mark(key []byte) ([]byte, bool) { return m[string(key)], m[string(key)] != nil }
func (m marks) ForceMark(key, value []byte)    { m[string(key)] = bytes.Clone(value) }
func (m marks) DeleteMark(key []byte)          { delete(m, string(key)) }

// executed is the code of an attempt that gets no verdict.
const executed idempotency.Code = 0

// A lab runs batches through a table. The result of an operation is the operation itself.
type lab struct {
	*Table
	t      *testing.T
	stored marks
	limits rules.KeyLimits
	batch  uint64
	now    time.Duration
}

type try struct {
	client, key, op string
	since           uint64
	signer          byte
}

func newLab(t *testing.T, limits rules.KeyLimits) *lab {
	stored := marks{}
	return &lab{Table: Load(stored, true), t: t, stored: stored, limits: limits, now: 500_000 * time.Hour}
}

// sign returns an attempt that is made now.
func (l *lab) sign(client, key, op string) try {
	return try{client: client, key: key, op: op, since: l.batch}
}

func (l *lab) run(tries ...try) (verdicts []idempotency.Verdict) {
	l.batch++
	l.now += time.Microsecond
	l.Begin(l.batch, l.now.Microseconds(), l.limits, len(tries))
	for i, x := range tries {
		header := idempotency.Header{Key: idempotency.DigestOf(x.key), Since: x.since}
		r := &request.Request{Number: uint64(i), Op: []byte(x.op), Key: header.Bytes()}
		v := l.Admit(Attempt{Request: r, Client: x.client, Signer: bytes.Repeat([]byte{x.signer}, 32)})
		if v.Code == executed {
			v.First.Keep(crypto.ClusterID{}, r.Op)
		}
		verdicts = append(verdicts, v)
	}
	l.Commit()
	return verdicts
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
	for end := l.now + d; l.now < end; l.now += min(l.limits.Grace()/4, end-l.now) {
		l.run()
	}
}

// fill adds keys of a client until one is refused, and returns their number.
func (l *lab) fill(client string) (added int) {
	for l.run(l.sign(client, fmt.Sprint("key ", l.batch), "OK"))[0].Code == executed {
		added++
	}
	return added
}

func TestARepeatGetsTheFirstResult(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	long := strings.Repeat("x", idempotency.MaxKept+1)
	verdicts := l.run(l.sign("web/1", "a", "pay"), l.sign("web/2", "a", "pay"), l.sign("web/2", "b", long))
	if verdicts[0].Code != executed || verdicts[1].Code != idempotency.Repeated {
		t.Fatalf("two attempts in one batch got %+v", verdicts[:2])
	}

	first := l.want(idempotency.Repeated, l.sign("web/3", "a", "pay"))
	if first.Client != "web/1" || first.Result.N != 1 || string(first.Result.Value) != "pay" {
		t.Errorf("the repeat names %+v", first)
	}
	if r := l.want(idempotency.Repeated, l.sign("web", "b", long)).Result; !r.Tombstone || r.Size != uint64(len(long)) {
		t.Errorf("a long result was kept as %+v", r)
	}
	l.want(idempotency.Reused, l.sign("web/1", "a", "pay more"))
}

func TestKeysBelongToANameOrToOneAdministrator(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	l.want(executed, try{client: "north/1", key: "a", op: "pay", signer: 1})
	l.want(executed, try{client: "south/1", key: "a", op: "pay more", signer: 2})
	l.want(idempotency.Repeated, try{client: "north/2", key: "a", op: "pay", signer: 3})

	l.want(executed, try{client: "admin", key: "a", op: "pay", signer: 4})
	l.want(executed, try{client: "admin", key: "a", op: "pay", signer: 5})
	l.want(idempotency.Repeated, try{client: "admin/own", key: "a", op: "pay", signer: 4})
}

func TestAKeyLastsForItsRetentionAndIsThenForgotten(t *testing.T) {
	for name, pass := range map[string]func(*lab, time.Duration){
		"busy": (*lab).busy,
		"idle": func(l *lab, d time.Duration) { l.now += d },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, rules.KeyLimits{})
			l.want(executed, l.sign("web", "a", "pay"))

			pass(l, rules.DefaultKeyRetention)
			withheld := l.sign("web", "a", "pay")
			l.want(idempotency.Repeated, l.sign("web", "a", "pay"))

			pass(l, 2*l.limits.Grace()+time.Second)
			l.want(idempotency.Stale, withheld)
			l.want(executed, l.sign("web", "a", "pay again"))
			l.want(idempotency.Repeated, l.sign("web", "a", "pay again"))
		})
	}
}

func TestALoneWriterOfAQuietClusterIsNeverRefused(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	for i := range 100 {
		l.want(executed, l.sign("web", fmt.Sprint(i), "pay"))
		l.now += time.Hour
	}
	if keys := l.Usage(l.limits).Keys; keys > 27 {
		t.Errorf("%d keys are remembered, although one is added each hour", keys)
	}
}

func TestAnAttemptMayTakeAGracePeriodWhileKeysExpire(t *testing.T) {
	l := newLab(t, rules.KeyLimits{Retention: time.Minute})
	for i := range 50 {
		slow := l.sign("web", fmt.Sprint(i), "pay")
		l.busy(l.limits.Grace() - time.Second)
		l.want(executed, slow)
	}
}

func TestShorteningTheRetentionFreesRoomAndAdmitsNoReplay(t *testing.T) {
	l := newLab(t, rules.KeyLimits{Memory: 16 << 10})
	l.want(executed, l.sign("web", "a", "pay"))
	l.fill("web")
	l.busy(time.Hour)
	withheld := l.sign("web", "a", "pay")
	l.want(idempotency.Repeated, l.sign("web", "a", "pay"))
	l.want(idempotency.Full, l.sign("web", "new", "pay"))

	l.limits.Retention = time.Minute
	l.want(idempotency.Stale, withheld)
	l.want(executed, l.sign("web", "new", "pay"))
	if u := l.Usage(l.limits); u.Keys != 1 || len(l.stored) != 2 {
		t.Errorf("the table still has %d marks: %+v", len(l.stored), u)
	}
}

func TestAnAttemptFromTheFutureIsNotExecuted(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	l.want(idempotency.Stale, try{client: "web", key: "a", op: "pay", since: l.batch + 1})
}

func TestALoneNameGetsMostOfTheMemoryAndTheOthersKeepAReserve(t *testing.T) {
	const memory = 64 << 10
	l := newLab(t, rules.KeyLimits{Memory: memory})
	l.fill("hog")
	if u := l.Usage(l.limits); u.Fullest != "hog" || u.Share.Used < memory*3/4 || u.Share.Used > memory*4/5 {
		t.Errorf("a lone name has stopped at %+v", u)
	}

	for _, name := range []string{"second", "third"} {
		if added := l.fill(name); added < 10 {
			t.Errorf("%s could add only %d keys", name, added)
		}
	}
	if l.bytes > memory {
		t.Errorf("the keys take up %d bytes", l.bytes)
	}
}

func TestAKeyWithAShortResultIsChargedAtMost120Bytes(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	l.batch = 100_000_000
	l.want(executed, l.sign("web/723800001234560", "a", "OK"))
	if l.bytes > 120 {
		t.Errorf("the key is charged %d bytes", l.bytes)
	}
}

// A liar holds attempts back for any time, while the retention changes and the table is loaded afresh. A second table
// that is never reloaded must stay equal.
func TestNoAttemptRepeatsAWriteThatHadToBeRememberedWhenItWasMade(t *testing.T) {
	for seed := range uint64(longtest.Pick(20, 2000)) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		limits := rules.KeyLimits{Retention: time.Minute, Memory: 4 << 10}
		l, twin := newLab(t, limits), newLab(t, limits)

		type attempt struct {
			try
			known bool // known is set if its key had to be remembered when it was made.
			epoch int  // epoch counts the executions of its key up to then.
		}
		var pending []attempt
		last, runs, kept := map[string]time.Duration{}, map[string]int{}, map[string]bool{}
		for range 300 {
			key := fmt.Sprint(rnd.IntN(40))
			pending = append(pending, attempt{l.sign("web", key, "pay"), kept[key], runs[key]})

			if rnd.IntN(30) == 0 {
				l.limits.Retention = time.Duration(1+rnd.IntN(200)) * time.Second
			}
			if rnd.IntN(10) == 0 {
				l.Table = Load(l.stored, true)
			}
			l.now += []time.Duration{0, time.Second, 4 * time.Second, 40 * time.Second}[rnd.IntN(4)*rnd.IntN(4)/3]

			i := len(pending) - 1
			if rnd.IntN(5) == 0 {
				continue
			} else if rnd.IntN(5) == 0 {
				i = rnd.IntN(len(pending))
			}
			a := pending[i]
			pending = slices.Delete(pending, i, i+1)

			twin.limits, twin.now = l.limits, l.now
			twin.run(a.try)
			if l.run(a.try)[0].Code == executed {
				if a.known || a.epoch != runs[a.key] {
					t.Fatalf("seed %d: batch %d has executed %+v again", seed, l.batch, a)
				}
				last[a.key], kept[a.key] = l.now, true
				runs[a.key]++
			}
			for key := range kept {
				kept[key] = kept[key] && l.now < last[key]+l.limits.Retention
			}
		}

		if !maps.EqualFunc(l.stored, twin.stored, bytes.Equal) || l.Usage(l.limits) != twin.Usage(l.limits) {
			t.Fatalf("seed %d: reloading has changed the table", seed)
		}
	}
}

// The marks are replicated state, so this digest must never change.
func TestTheStoredFormNeverChanges(t *testing.T) {
	l := newLab(t, rules.KeyLimits{Retention: time.Minute})
	for i := range 30 {
		var tries []try
		for j := range i {
			tries = append(tries, l.sign(fmt.Sprint("web/", j), fmt.Sprint(i, j), strings.Repeat("x", 2*j)))
		}
		l.run(tries...)
		l.now += 7 * time.Second
	}

	digest := sha256.New()
	for _, key := range slices.Sorted(maps.Keys(l.stored)) {
		digest.Write(crypto.AppendBytes(crypto.AppendString(nil, key), l.stored[key]))
	}
	const want = "3070e99869cb6a6ab8e028975f962f870b1e6863f42028ee954cec6ac296f7b6"
	if got := fmt.Sprintf("%x", digest.Sum(nil)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
