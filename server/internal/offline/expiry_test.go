package offline

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

type retentions = map[string]time.Duration

func TestWhichStatesEndangerTheirIdempotencyKeys(t *testing.T) {
	plain := retentions{"alice": 0}
	mixed := retentions{"alice": 0, "shop": time.Hour}
	for name, test := range map[string]struct {
		age    time.Duration
		held   retentions
		lapsed bool
		want   []string // want holds a part of each warning.
	}{
		"no keys":                {age: 9 * day},
		"a fresh state":          {age: 20 * time.Minute, held: mixed},
		"a clock that is behind": {age: -time.Hour, held: mixed},
		"time is running out":    {age: 13 * time.Hour, held: plain, want: []string{"idempotency_retention=3d"}},
		"a weekend":              {age: 60 * time.Hour, held: plain, lapsed: true, want: []string{"retention=5d"}},
		"a very old backup":      {age: 400 * day, held: mixed, lapsed: true, want: []string{"no retention is long enough"}},
		"a client's retention":   {age: 2 * time.Hour, held: mixed, lapsed: true, want: []string{"pbft retention shop 24h"}},
		"both retentions": {
			age: 30 * time.Hour, held: retentions{"shop": time.Hour}, lapsed: true,
			want: []string{"idempotency_retention=4d", "pbft retention shop 4d"},
		},
		"a client's longer retention": {
			age: 30 * time.Hour, held: retentions{"shop": 7 * day}, lapsed: true, want: []string{"idempotency_retention=4d"},
		},
	} {
		got := judgeExpiry(test.age, day, test.held)
		if got.Lapsed != test.lapsed || len(got.Warnings) != len(test.want) {
			t.Errorf("%s: got %+v, want the warnings %q and Lapsed: %t", name, got, test.want, test.lapsed)
			continue
		}
		for i, want := range test.want {
			if !strings.Contains(got.Warnings[i], want) {
				t.Errorf("%s: the warning %q lacks %q", name, got.Warnings[i], want)
			}
		}
	}
}

func TestTheAdvisedRetentionIsValidAndLeavesTimeToVoteAgain(t *testing.T) {
	held := retentions{"alice": 0}
	for _, cluster := range []time.Duration{time.Second, time.Hour, day, 200 * day} {
		for age := cluster; age < 364*day; age += 7 * time.Hour {
			advised := judgeExpiry(age, cluster, held).Raise
			later := judgeExpiry(age+12*time.Hour, advised, held)
			if advised > rules.MaxKeyRetention || later.Warnings != nil {
				t.Fatalf("at the age of %v, the advice is %v, and half a day later it is %+v", age, advised, later)
			}
		}
	}
}

func TestTheWarningsNameOnlySomeOfManyClients(t *testing.T) {
	held := retentions{}
	for i := range 1000 {
		held[fmt.Sprint("client", i)] = time.Minute
	}

	got := judgeExpiry(time.Hour, day, held).Warnings
	if len(got) != maxNamedClients+1 || !strings.HasPrefix(got[maxNamedClients], "980 more clients") {
		t.Errorf("got %d warnings, and the last is %q", len(got), got[len(got)-1])
	}
}
