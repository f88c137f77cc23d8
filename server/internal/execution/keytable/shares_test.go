package keytable

import (
	"fmt"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// newConsortium returns a lab with four organisations, each of which has a client of the same name.
func newConsortium(t *testing.T, memory int) *lab {
	l := newLab(t, rules.KeyLimits{Memory: memory})
	l.owners = map[string]string{"north": "north", "south": "south", "east": "east", "west": "west"}
	return l
}

// crowd grants new names to an organisation, and fills the share of each, until one gets no room at all.
func (l *lab) crowd(organisation string) {
	for {
		name := fmt.Sprint(organisation, "-", l.batch)
		l.owners[name] = organisation
		if l.fill(name) == 0 {
			return
		}
	}
}

func TestALoneNameGetsMostOfTheMemoryAndLeavesSomeToTheNext(t *testing.T) {
	const memory = 256 << 10
	l := newConsortium(t, memory)
	l.fill("north")
	if u := l.usage(); u.Fullest != "north" || u.Share.Used < memory*71/100 || u.Share.Used > memory*72/100 {
		t.Errorf("a lone name has stopped at %+v", u)
	}

	l.fill("south")
	if bytes := l.accounts["south"].bytes; bytes < memory*7/100 {
		t.Errorf("the next name has stopped at %d bytes", bytes)
	}
}

func TestCallersWithoutKeysShareAllOfTheMemory(t *testing.T) {
	const memory = 16 << 10
	l := newLab(t, rules.KeyLimits{Memory: memory})
	l.unsigned = true
	l.fill("one")

	l.want(idempotency.Full, l.sign("another", "a", "pay"))
	if l.bytes < memory*98/100 || l.bytes > memory {
		t.Errorf("the keys take up %d bytes", l.bytes)
	}
}

func TestBusyNamesLeaveRoomForAQuietOneOfTheSameOrganisation(t *testing.T) {
	l := newLab(t, rules.KeyLimits{Memory: 64 << 10})
	l.load("quiet", 5, time.Second)
	for i := range 5 {
		l.fill(fmt.Sprint("busy", i))
	}
	l.load("quiet", 5, time.Second)
}

func TestNoNumberOfNamesLocksOutAnotherOrganisation(t *testing.T) {
	const memory = 256 << 10
	l := newConsortium(t, memory)
	for _, organisation := range []string{"north", "south", "east"} {
		l.crowd(organisation)
		l.reload()
		if used := l.reserve.used[organisation]; used > memory/25 || used < memory/26 {
			t.Errorf("%s has drawn %d bytes from the reserve", organisation, used)
		}
	}

	l.load("west", 1, 45*time.Second)
	l.load("nobody's", 1, 45*time.Second)

	l.crowd("west")
	if l.bytes > memory {
		t.Errorf("the keys take up %d bytes", l.bytes)
	}
}

func TestTheReserveIsChargedUntilTheKeysExpireWhateverBecomesOfTheirNames(t *testing.T) {
	l := newConsortium(t, 64<<10)
	l.crowd("north")
	l.busy(time.Minute)

	// All of the organisation's clients are revoked, and it takes a new name.
	l.owners = map[string]string{"fresh": "polar", "south": "south", "east": "east", "west": "west"}
	l.Rename(map[string]string{"north": "polar"})
	l.reload()
	l.want(idempotency.Full, l.sign("fresh", "a", "pay"))
	l.want(executed, l.sign("south", "a", "pay"))

	l.limits.Retention = time.Minute
	l.busy(2 * time.Minute)
	if l.bytes != 0 || l.reserve.total != 0 {
		t.Errorf("%d bytes are left, and %d are drawn from the reserve", l.bytes, l.reserve.total)
	}
}
