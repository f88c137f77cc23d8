package keytable

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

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

func TestAnAttemptFromTheFutureIsNotExecuted(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	l.want(idempotency.Stale, try{client: "web", key: "a", op: "pay", since: l.batch + 1})
}

func TestAKeyWithAShortResultIsChargedAtMost120Bytes(t *testing.T) {
	l := newLab(t, rules.KeyLimits{})
	l.batch = 100_000_000
	l.want(executed, l.sign("web/723800001234560", "a", "OK"))
	if l.bytes > 120 {
		t.Errorf("the key is charged %d bytes", l.bytes)
	}
}

// A liar holds attempts back for any time, while the rules are raised, the retentions change and the table is loaded
// afresh. A second table that is never reloaded must stay equal.
func TestNoAttemptRepeatsAWriteThatHadToBeRememberedWhenItWasMade(t *testing.T) {
	type write struct{ client, key string }
	type attempt struct {
		try
		known bool // known is set if its key had to be remembered when it was made.
		runs  int  // runs counts the executions of its key up to then.
	}
	names := []string{"north", "south", "east"}
	steps := []time.Duration{0, 0, time.Second, time.Second, 4 * time.Second, 4 * time.Second, 15 * time.Second}

	for seed := range uint64(longtest.Pick(20, 2000)) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		limits := rules.KeyLimits{Retention: time.Minute, Memory: 4 << 10}
		l, twin := newLab7(t, limits), newLab7(t, limits)
		both := func(f func(*lab)) { f(l); f(twin) }

		var pending []attempt
		last, runs, kept := map[write]time.Duration{}, map[write]int{}, map[write]bool{}
		own := map[string]time.Duration{}
		raiseAt := rnd.IntN(400)
		for step := range 600 {
			w := write{client: names[rnd.IntN(len(names))], key: fmt.Sprint(rnd.IntN(15))}
			pending = append(pending, attempt{try: l.sign(w.client, w.key, "pay"), known: kept[w], runs: runs[w]})

			retention := time.Duration(rnd.IntN(200)) * time.Second
			switch event := rnd.IntN(200); {
			case step == raiseAt:
				both(func(l *lab) { l.version = rules.RetentionsSince })
			case event < 5:
				both(func(l *lab) { l.limits.Retention = retention + time.Second })
			case event < 15 && step > raiseAt:
				both(func(l *lab) { l.set(w.client, retention) })
				own[w.client] = retention
			case event == 15:
				both(func(l *lab) { l.now += 5 * retention })
			case event > 180:
				l.reload()
			}

			pause := steps[rnd.IntN(len(steps))]
			both(func(l *lab) { l.now += pause })

			i := len(pending) - 1
			if rnd.IntN(5) == 0 {
				i = rnd.IntN(len(pending))
			}
			tries := []try{pending[i].try}
			if rnd.IntN(5) == 0 {
				tries = nil // The attempt is held back.
			}

			verdicts := l.run(tries...)
			twin.run(tries...)
			for w := range kept {
				retention := idempotency.Retention{Own: own[w.client], Cluster: l.limits.Retention}.InForce()
				kept[w] = kept[w] && l.now < last[w]+retention
			}
			if tries == nil {
				continue
			}

			a := pending[i]
			pending = slices.Delete(pending, i, i+1)
			if w := (write{client: a.client, key: a.key}); verdicts[0].Code == executed {
				if a.known || a.runs != runs[w] {
					t.Fatalf("seed %d: batch %d has executed %+v again", seed, l.batch, a)
				}
				last[w] = l.now
				kept[w] = true
				runs[w]++
			}
		}

		l.reload()
		if !maps.EqualFunc(l.stored, twin.stored, bytes.Equal) || l.usage() != twin.usage() || l.bytes != twin.bytes {
			t.Fatalf("seed %d: reloading has changed the table", seed)
		}
	}
}

// The system entries and the verdicts are replicated state, so this digest must never change.
func TestTheStoredFormNeverChanges(t *testing.T) {
	l := newLab7(t, rules.KeyLimits{Retention: 5 * time.Minute, Memory: 64 << 10})
	l.owners = map[string]string{"web0": "north", "web1": "north", "web2": "south"}
	var all []byte
	for i := range 120 {
		var tries []try
		for j := range i % 25 {
			client := fmt.Sprintf("web%d/%d", j%(1+i/10), j)
			tries = append(tries, l.sign(client, fmt.Sprint(i/2, j), strings.Repeat("x", 2*j)))
		}
		for _, v := range l.run(tries...) {
			all = append(all, v.Bytes()...)
		}
		all = append(all, l.digest()...)

		l.now += 7 * time.Second
		switch i {
		case 20:
			l.version = rules.RetentionsSince
		case 30, 80:
			l.set("web0", time.Duration(120-i)*time.Second)
		case 70, 100:
			l.now += 11 * time.Minute
		}
	}

	const want = "576ec99f58e12a42287069ccd8e180c1"
	if got := fmt.Sprintf("%x", idempotency.DigestOfOp(all)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
