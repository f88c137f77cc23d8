package keytable

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func newLab7(t *testing.T, limits rules.KeyLimits) *lab {
	l := newLab(t, limits)
	l.version = rules.KeysSince
	return l
}

func TestUnderVersion7AKeyLastsForItsRetentionAndIsThenForgotten(t *testing.T) {
	for name, pass := range map[string]func(*lab, time.Duration){
		"busy": (*lab).busy,
		"idle": func(l *lab, d time.Duration) { l.now += d },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab7(t, rules.KeyLimits{})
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

func TestUnderVersion7ShorteningTheRetentionFreesRoomAndAdmitsNoReplay(t *testing.T) {
	l := newLab7(t, rules.KeyLimits{Memory: 16 << 10})
	l.want(executed, l.sign("web", "a", "pay"))
	l.fill("web")
	l.busy(time.Hour)
	withheld := l.sign("web", "a", "pay")
	l.want(idempotency.Repeated, l.sign("web", "a", "pay"))
	l.want(idempotency.Full, l.sign("web", "new", "pay"))

	l.limits.Retention = time.Minute
	l.want(idempotency.Stale, withheld)
	l.want(executed, l.sign("web", "new", "pay"))
	if u := l.usage(); u.Keys != 1 || len(l.stored) != 2 {
		t.Errorf("the table still has %d system entries: %+v", len(l.stored), u)
	}
}

func TestUnderVersion7ALoneNameGetsMostOfTheMemoryAndTheOthersKeepAReserve(t *testing.T) {
	const memory = 64 << 10
	l := newLab7(t, rules.KeyLimits{Memory: memory})
	l.fill("hog")
	if u := l.usage(); u.Fullest != "hog" || u.Share.Used < memory*3/4 || u.Share.Used > memory*4/5 {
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

// The system entries are replicated state, so this digest must never change.
func TestUnderVersion7TheStoredFormNeverChanges(t *testing.T) {
	l := newLab7(t, rules.KeyLimits{Retention: time.Minute})
	for i := range 30 {
		var tries []try
		for j := range i {
			tries = append(tries, l.sign(fmt.Sprint("web/", j), fmt.Sprint(i, j), strings.Repeat("x", 2*j)))
		}
		l.run(tries...)
		l.now += 7 * time.Second
	}

	const want = "3070e99869cb6a6ab8e028975f962f870b1e6863f42028ee954cec6ac296f7b6"
	if got := l.digest(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestKeysSurviveTheRaisingOfTheRulesAndThenFollowTheirOwnRetentions(t *testing.T) {
	l := newLab7(t, rules.KeyLimits{Memory: 64 << 10})
	l.run(l.sign("shop/1", "a", "pay"), l.sign("quiet", "a", "pay"), l.sign("shop/2", "b", "pay"))
	l.fill("shop")
	l.busy(time.Hour)
	withheld := l.sign("shop", "a", "pay")

	l.version = rules.RetentionsSince
	l.want(idempotency.Repeated, l.sign("shop", "a", "pay"))
	l.want(idempotency.Full, l.sign("shop", "new", "pay"))
	l.want(executed, l.sign("quiet", "new", "pay"))

	l.set("shop", time.Minute)
	l.busy(2 * rules.MinKeyGrace)
	l.want(executed, l.sign("shop", "new", "pay"))
	l.want(idempotency.Stale, withheld)

	// The first page was shared by both names, and all other common pages are gone.
	l.reload()
	l.want(idempotency.Repeated, l.sign("quiet", "a", "pay"))
	if keys := l.usage().Keys; keys != 3 {
		t.Errorf("%d keys are left, want 3", keys)
	}

	l.busy(rules.DefaultKeyRetention + time.Hour)
	l.reload()
	if keys := l.usage().Keys; keys != 0 || len(l.stored) != 4 {
		t.Errorf("%d keys are left in %d system entries, want only the two heads and the two accounts", keys, len(l.stored))
	}
}

func TestTheFloorOfVersion7OutlastsIt(t *testing.T) {
	l := newLab7(t, rules.KeyLimits{Retention: time.Minute})
	l.want(executed, l.sign("shop", "a", "pay"))
	withheld := l.sign("shop", "a", "pay")
	l.busy(2 * time.Minute)

	l.version = rules.RetentionsSince
	l.want(idempotency.Stale, withheld)
}

func TestAWithheldAttemptUnderTheAdministratorsSharedIDStaysStale(t *testing.T) {
	l := newLab7(t, rules.KeyLimits{Retention: time.Minute})
	withheld := l.sign(request.AdminClient, "a", "pay")
	l.want(executed, withheld)

	l.version = rules.RetentionsSince
	l.want(idempotency.Repeated, withheld)
	l.busy(2 * time.Minute)
	l.want(idempotency.Stale, withheld)
}

func TestAQuietNameHasRoomAsSoonAsTheRulesAreRaised(t *testing.T) {
	l := newLab7(t, rules.KeyLimits{Memory: 64 << 10})
	for i := range 6 {
		l.fill(fmt.Sprint("busy", i))
	}
	l.want(idempotency.Full, l.sign("quiet", "a", "pay"))

	l.version = rules.RetentionsSince
	l.want(executed, l.sign("quiet", "a", "pay"))
}
