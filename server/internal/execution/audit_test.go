package execution

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// settingsOf encodes alternating names and values.
func settingsOf(text string) []byte {
	words := strings.Fields(text)
	b := crypto.AppendU32(nil, uint32(len(words)/2))
	for _, w := range words {
		b = crypto.AppendString(b, w)
	}
	return b
}

func audited(c *Config) {
	withQuorum(c)
	c.RulesVersion, c.Agreed = 3, settingsOf("rules_version 3 admins[0] A admins[1] B")
}

// wantActs compares the acts after a serial number with want, in which Ki stands for the key of client i.
func wantActs(t *testing.T, e *Engine, after uint64, want ...string) {
	t.Helper()
	var lines []string
	page, _ := e.Acts(after)
	for _, a := range page {
		line := fmt.Sprintln(a.Serial, a.Kind, a.Client, "in", a.Batch, a.By, a.Holder, a.Approvals, a.Changes)
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	got := strings.Join(lines, "\n")
	for i := range 10 {
		key := keyOfClient(i)
		got = strings.ReplaceAll(got, crypto.FormatPublicKey(key[:]), fmt.Sprint("K", i))
	}
	if got != strings.Join(want, "\n") {
		t.Errorf("the acts are\n%s\nwant\n%s", got, strings.Join(want, "\n"))
	}
}

// withDesk returns a cluster in which client 5 holds the admin right, and has granted the name "till".
func withDesk(t *testing.T, edit func(*Config)) (*lab, *council) {
	l := newLab(t, &echo{}, edit)
	c := &council{t: t, run: func(groups ...request.GroupView) *Output {
		x := l.next(groups...)
		x.Checkpoint = false
		return l.Execute(x)
	}}
	c.approve(1, c.grant(0, grantFor("desk", 5, request.RightAdmin, 10)))
	c.grant(5, grantFor("till", 6, request.RightSubmit, 1))
	return l, c
}

// The root pins how version 3 stores the trail, the allowances and the lead. Never regenerate it.
func TestTheTrailHasExactlyTheActsThatTookEffect(t *testing.T) {
	l, c := withDesk(t, audited)
	for range 2 { // Repeating a grant or a revocation changes nothing.
		c.grant(5, grantFor("till", 7, request.RightSubmit|request.RightRead, 1))
	}
	for range 2 {
		c.grant(5, request.Grant{Name: "till"})
	}
	c.grant(5, grantFor("boss", 8, request.RightAdmin, 1))
	c.grant(0, grantFor("open", 8, request.RightRead, 1))
	if acts := l.out.Acts; len(acts) != 1 || acts[0].Kind != request.ActPropose || len(acts[0].Changes) == 0 {
		t.Errorf("the host gets %+v for its log, want the proposal", acts)
	}
	l.RecordSeal(settingsOf("rules_version 3 admins[0] B admins[1] C"))
	l.at(-1000)
	wantActs(t, l.Engine, 0,
		"1 founding in 1 [] [admin: A admin: B admin_quorum: 1 app_version: 0 rules_version: 3]",
		"2 grant desk in 2 K0 [K0 K1] [key: K5 rights: admin ids: 10]",
		"3 grant till in 3 K5 desk [] [key: K6 rights: submit ids: 1 manager: desk]",
		"4 grant till in 4 K5 desk [] [key: K6 -> K7 rights: submit -> submit,read ids: 1 (unchanged) "+
			"manager: desk (unchanged)]",
		"5 revoke till in 6 K5 desk [] [key: K7 -> (none) rights: submit,read -> (none) ids: 1 -> (none) "+
			"manager: desk (unchanged)]",
		"6 seal in 10 [] [state_as_of: 1970-01-01T00:00:01Z admin: A -> (none) admin: C]")
	if got, want := l.store.Root().Hex(), "a68ea238dcc753e833b8e6604a39a70bab5482ce09bc19f693cb1c2fb4fb773d"; got != want {
		t.Errorf("the root is %s, want %s", got, want)
	}
}

func TestTheTrailDoesNotCountRemovedReplicas(t *testing.T) {
	got := compareSettings(settingsOf("replicas 2 nodes[0].key A nodes[1].key B"), settingsOf("replicas 2 nodes[1].key B"))
	if want := "[nodes[0].key: A -> (none) replicas: 2 -> 1]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestAnOlderClusterShowsWhatItStillKnows(t *testing.T) {
	l, _ := withDesk(t, func(c *Config) { audited(c); c.RulesVersion, c.Agreed = 2, nil })
	want := []string{
		"1 grant desk in 0 K0 [K0 K1] [key: (unknown) -> K5 rights: (unknown) -> admin ids: (unknown) -> 10]",
		"2 present in 0 [] []",
		"3 standing desk in 0 [] [key: K5 rights: admin ids: 10]",
		"4 standing till in 0 [] [key: K6 rights: submit ids: 1 manager: desk]",
	}
	wantActs(t, l.Engine, 0, want...)
	if l.RecordSeal(settingsOf("rules_version 2")); l.store.HasMarks() || len(l.out.Acts) != 1 {
		t.Errorf("under version 2, acts must be logged but not stored; the host got %+v", l.out.Acts)
	}
	l.cfg.RulesVersion, l.cfg.Epoch = 3, 1
	l.exec()
	want[1] = "2 start in 4 [] []"
	wantActs(t, l.Engine, 0, want...)
}

func TestAHolderCannotGrowTheTrailWithoutLimit(t *testing.T) {
	l, c := withDesk(t, audited)
	c.approve(1, c.grant(0, grantFor("other", 3, request.RightAdmin, 10)))
	c.grant(3, grantFor("shop", 4, request.RightRead, 1))
	till := func(i int) request.Grant { return grantFor("till", 6, request.RightRead, uint32(1+i%2)) }
	const last = 600 // This many acts fill more than a page.
	exhaust := func() {
		t.Helper()
		l.setPair(l.allowanceKey("desk"), uint64(l.TimeUS()), rules.MaxRegrants-last)
		for i := range last + 1 {
			if got := c.grant(5, till(i)); (got == "granted") != (i < last) {
				t.Fatalf("grant %d gets %q", i, got)
			}
		}
	}
	exhaust()
	if page, total := l.Acts(0); total != 5+last || len(page) >= last {
		t.Errorf("a page has %d of %d acts, want a part of %d", len(page), total, 5+last)
	}
	if l.Rehearse(&request.ConfigOp{Grant: till(0)}, keyOfClient(5), 0).Rejection == nil {
		t.Error("a dry run overlooks the allowance")
	}
	got := []string{
		c.grant(5, request.Grant{Name: "till"}), c.grant(5, grantFor("new", 8, request.RightRead, 1)),
		c.grant(3, grantFor("shop", 4, request.RightRead, 2)),
		c.approve(1, c.grant(0, grantFor("desk", 5, request.RightAdmin, 10))), c.grant(5, till(1)),
	}
	exhaust()
	l.timeUS += rules.RegrantPeriod.Microseconds()
	if got = append(got, c.grant(5, till(0))); strings.Join(got, " ") != "revoked"+strings.Repeat(" granted", 5) {
		t.Errorf("got %q, want the allowance to hinder none of them", got)
	}
}

func TestAFullStateHindersNeitherARevocationNorItsRecord(t *testing.T) {
	longtest.Slow(t)
	full := func(c *Config) { audited(c); c.MaxStateBytes = merkle.MaxBucket }
	l, c := withDesk(t, full)
	var key []byte
	for i := 0; !merkle.IsMark(merkle.BucketOf(key), actKey(4)); i++ {
		key = fmt.Append(key[:0], "z", i)
	}
	if !l.store.Put(key, make([]byte, merkle.MaxBucket-merkle.EntryOverhead-len(key))) {
		t.Fatal("cannot fill the bucket of the next act")
	}
	c.grant(5, request.Grant{Name: "till"})
	l.exec()
	wantActs(t, restoredFrom(l, &echo{}, full).Engine, 3, "4 revoke till in 4 K5 desk [] "+
		"[key: K6 -> (none) rights: submit -> (none) ids: 1 -> (none) manager: desk (unchanged)]")
}
