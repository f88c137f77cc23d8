package consensus

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// flooded returns a primary with 2,000 requests from mallory waiting.
func flooded(t *testing.T) *lab {
	l := newLab(t, 4, 0, func(c *Config) { c.Limits.Signed, c.Limits.MaxBatch, c.Depth = true, 5000, 1 })
	l.flight.Limit = 1 << 20 // The links are fast.
	for k := range uint64(2000) {
		l.pend.addGroup(l.pend.client([]byte("mallory")),
			signedBy(9, "mallory", k, "x"), []uint64{k}, -1).since = l.serviceTime()
	}
	return l
}

// gathered selects and executes the next batch, and returns how many of its groups belong to each name.
func gathered(l *lab) map[string]int {
	count := map[string]int{}
	l.timers.executed = l.tick
	for _, g := range l.selectGroups() {
		count[string(request.NameOf(g.Client))]++
		l.removePending(l.pend.client(g.Client), g.FirstNumber())
	}
	return count
}

func TestSection4_2_AFloodIsOrderedInShortTurnsWithoutPauses(t *testing.T) {
	l := flooded(t)
	const slice = 188 // Ordering this many signed requests takes 30 ms.
	for k := range uint64(7) {
		l.pend.pacer.Notice("alice", l.nowUS())
		l.pend.addGroup(l.pend.client([]byte("alice")), signedBy(1, "alice", k, "x"), []uint64{k}, -1)
		if batch := gathered(l); batch["alice"] != 1 || batch["mallory"] < slice*9/10 || batch["mallory"] > slice {
			t.Errorf("batch %d holds %v, want alice's request and nearly %d of the flood", k, batch, slice)
		}
	}
}

func TestCostlyNamesShareOneSliceBesideALightName(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Limits.Signed, c.Limits.MaxBatch = true, 5000 })
	l.Replica.c.RulesVersion = costRules
	names := []string{"north", "south", "west"}
	for _, name := range names {
		for range 10 {
			l.chargeCosts([]cputime.Cost{{Owner: name, Requests: 5, Took: 10_000}})
		}
		for k := range uint64(100) {
			l.pend.addGroup(l.pend.client([]byte(name)), signedBy(9, name, k, "x"), []uint64{k}, -1)
		}
	}

	l.pend.pacer.Notice("alice", l.nowUS())
	if batch := gathered(l); batch["north"] != 5 || batch["south"] != 5 || batch["west"] != 5 {
		t.Errorf("the batch holds %v, want 10 ms of work for each name", batch)
	}
}

func TestALongTurnCausesARestEvenIfItsBatchesAreShort(t *testing.T) {
	l := flooded(t)
	l.Replica.c.RulesVersion = costRules
	l.selectGroups()
	for k := range uint64(4) {
		l.chargeCosts([]cputime.Cost{{Owner: "mallory", Requests: 1, Took: 40_000, Rival: "alice"}})
		l.removePending(l.pend.client([]byte("mallory")), k)
		if rests := l.mustRest(l.pend.owner("mallory")); rests != (k >= 2) {
			t.Errorf("after %d ms of one turn, rests=%t", 40*(k+1), rests)
		}
	}
}

// The flood's clients may have asked the backups to watch their requests, and the backups would depose a primary
// that ignored them for too long.
func TestSection4_2_AFloodIsNotStarved(t *testing.T) {
	l := flooded(t)
	l.tick += 2 * l.timeout()
	l.pend.addGroup(l.pend.client([]byte("alice")), signedBy(1, "alice", 1, "x"), []uint64{1}, -1)
	mallory := 0
	for range 10 { // One batch is limited to about a thousand signatures, and by its size.
		mallory += gathered(l)["mallory"]
	}
	if mallory != 2000 {
		t.Errorf("%d requests of the flood were ordered after two timeouts, want all", mallory)
	}
}

// A name is not a flood if another name has a similar load.
func TestSection4_2_EqualClientsTakeTurns(t *testing.T) {
	l := flooded(t)
	for k := range uint64(1000) {
		l.pend.addGroup(l.pend.client([]byte("alice")), signedBy(1, "alice", k, "x"), []uint64{k}, -1)
	}
	if batch := gathered(l); batch["alice"] < 100 || batch["mallory"] < batch["alice"]*9/10 {
		t.Errorf("the batch has these numbers of groups by name: %v, want about the same for both", batch)
	}
}

// Each request to rejoin is pending under an id of its own, but must not get a turn of its own.
func TestSection4_2_AllRequestsToRejoinOfOneReplicaShareATurn(t *testing.T) {
	for _, signed := range []bool{false, true} {
		l := newLab(t, 4, 0, func(c *Config) { c.Limits.Signed, c.Limits.MaxBatch = signed, 16 })
		l.flight.Limit = 1 << 20
		add := func(g request.GroupView) { l.pend.addGroup(l.pend.client(request.PendingID(&g)), g, []uint64{2}, -1) }
		for nonce := range uint64(1000) {
			add(rejoinGroup(t, nonce+1))
		}
		honest, err := (&request.Rejoin{Replica: 2, Incarnation: 2, Nonce: 1}).Group(
			func([]byte) []byte { return make([]byte, request.GroupSignatureSize) })
		if err != nil {
			t.Fatal(err)
		}
		add(honest)
		add(signedBy(1, "alice", 2, "x"))
		ordered := map[string]bool{}
		for range 4 {
			for _, g := range l.selectGroups() {
				ordered[string(g.Client)] = true
			}
		}
		if !ordered["alice"] || !ordered["member/2"] {
			t.Errorf("with signed=%t, four batches held only the requests of %v", signed, ordered)
		}
	}
}

func TestLittleWorkOfOneNameIsInFlight(t *testing.T) {
	for name, c := range map[string]struct {
		client  string
		prepare func(*lab)
		want    int
	}{
		"unknown costs":                 {"mallory", func(*lab) {}, unproven},
		"an administrator's operations": {"admin", func(l *lab) { l.pend.owner("admin").proven = 1000 }, usualWindow},
		"administration":                {"admin", func(l *lab) { l.pend.owner("admin").proven = 1000 }, 50},
		"cheap so far, beside a light name": {"mallory", func(l *lab) {
			l.pend.owner("mallory").proven = 1000
			l.pend.pacer.Notice("alice", l.nowUS())
			l.tick, l.timers.latency = l.tick+10, 800 // The flood has raised the mean latency.
		}, 184}, // Their signatures fill the slice.
		"cheap so far, with small batches": {"mallory", func(l *lab) {
			l.pend.owner("mallory").proven, l.Replica.c.Limits.MaxBatch = 5000, request.MaxGroup
		}, 2 * request.MaxGroup},
		"cheap so far, and alone": {"mallory", func(l *lab) { l.pend.owner("mallory").proven = 5000 }, usualWindow},
		"cheap so far, but execution has stalled": {"mallory", func(l *lab) {
			l.pend.owner("mallory").proven, l.execSent, l.tick = 1000, 1, l.tick+sliceTicks
		}, unproven},
		"known to be cheap": {"mallory", func(l *lab) { l.Replica.c.Cheap = func([]byte) bool { return true } }, 1100},
		"not known to be cheap": {"mallory", func(l *lab) {
			l.Replica.c.Cheap = func([]byte) bool { return false }
		}, unproven},
		"older rules": {"mallory", func(l *lab) { l.Replica.c.RulesVersion-- }, 1100},
		"measured costs": {"mallory", func(l *lab) {
			for range 2 { // The first time is waived.
				l.chargeCosts([]cputime.Cost{{Owner: "mallory", Requests: 30, Took: 300_000}})
			}
		}, 5},
		"waived costs": {"mallory", func(l *lab) {
			l.pend.owner("mallory").proven = 1000
			l.chargeCosts([]cputime.Cost{{Owner: "mallory", Requests: 10, Took: 100_000}})
		}, unproven},
	} {
		l := newLab(t, 4, 0, func(c *Config) {
			c.Limits.Signed, c.Limits.MaxBatch, c.Limits.MaxBatchBytes = true, 5000, 128<<10
		})
		l.flight.Limit = 1 << 20
		l.Replica.c.RulesVersion = costRules
		c.prepare(l)
		for k := range uint64(1100) {
			id := fmt.Sprint(c.client, "/", k%16)
			g := signedBy(9, id, k, "x")
			if name == "administration" {
				g.Raw[bytes.LastIndex(g.Raw, []byte{byte(request.KindOperation), 0, 0, 0, 1, 'x'})] = byte(request.KindConfig)
			}
			l.pend.addGroup(l.pend.client([]byte(id)), g, []uint64{k}, -1)
		}
		if got := len(l.selectGroups()) + len(l.selectGroups()) + len(l.selectGroups()); got != c.want {
			t.Errorf("%s: %d requests are in flight, want %d", name, got, c.want)
		}
	}
}

// One large request, such as a transaction, can hold as much work as thousands of small ones.
func TestFewLargeRequestsOfOneNameAreInFlight(t *testing.T) {
	for cheap, want := range map[bool]int{false: 6, true: 20} {
		l := newLab(t, 4, 0, func(c *Config) {
			c.Limits.Signed, c.Limits.MaxBatch, c.Limits.MaxBatchBytes = true, 5000, 128<<10
		})
		l.Replica.c.RulesVersion, l.Replica.c.Cheap = costRules, func([]byte) bool { return cheap }
		mallory, op := l.pend.client([]byte("mallory")), string(make([]byte, 100_000))
		proposed := 0
		for k := range uint64(20) {
			l.pend.addGroup(mallory, signedBy(9, "mallory", k, op), []uint64{k}, -1)
			proposed += len(l.selectGroups())
		}
		if proposed != want {
			t.Errorf("cheap=%t: %d requests are in flight, want %d", cheap, proposed, want)
		}
		if l.removePending(mallory, 0); !cheap && len(l.selectGroups()) != 1 {
			t.Error("an executed request did not make room for the next")
		}
	}
}

// The programs behind a proxy share a name, so the rest after one's transaction must not end another's lease.
func TestKeepAlivesOvertakeTheirOwnersRestAtALimitedRate(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Limits.Signed, c.Limits.MaxBatch = true, 5000 })
	l.Replica.c.RulesVersion, l.Replica.c.Overtakes = costRules, func(op []byte) bool { return string(op) == "renew" }
	l.chargeCosts([]cputime.Cost{{Owner: "proxy", Requests: 1, Took: 3_000_000, Rival: "alice"}})
	proxy := l.pend.client([]byte("proxy"))
	l.pend.addGroup(proxy, signedBy(9, "proxy", 0, "transaction"), []uint64{0}, -1)
	for op, want := range map[string]Reason{"renew": OK, "transaction": Overloaded} {
		if got := l.checkQuota(proxy, []uint64{1}, new(signedBy(9, "proxy", 1, op))); got != want {
			t.Errorf("%s: got %v, want %v", op, got, want)
		}
	}
	for k := range uint64(1000) {
		l.pend.addGroup(proxy, signedBy(9, "proxy", 1+k, "renew"), []uint64{1 + k}, -1)
	}
	renewed := 0
	for range 10 {
		l.tick++
		renewed += gathered(l)["proxy"] + gathered(l)["proxy"]
	}
	if waits := proxy.pending.get(0) != nil; renewed < 35 || renewed > 40 || !waits {
		t.Errorf("%d requests were ordered in 100 ms, want about 40; the transaction waits: %t", renewed, waits)
	}
}

func TestAFullQuotaDoesNotLockOutAnAdministrator(t *testing.T) {
	l := flooded(t)
	l.Replica.c.MaxPending = 2000
	for number, want := range []Reason{OK, Overloaded} {
		if got := l.offer(signedBy(1, "admin", uint64(number), "x"), Source{}); got != want {
			t.Errorf("request %d got %v, want %v", number, got, want)
		}
	}
}

func TestAnExpensiveBurstIsDroppedUnlessABackupAwaitsIt(t *testing.T) {
	l := flooded(t)
	l.Replica.c.RulesVersion = costRules
	l.hear(1, &message.Relay{Group: signedBy(9, "mallory", 1999, "x")})
	l.chargeCosts([]cputime.Cost{{Owner: "mallory", Requests: 1, Took: 200_000, Rival: "alice"}})
	l.selectGroups()
	l.reviewHeld()
	if left := &l.pend.clients["mallory"].pending; left.count != unproven+1 || left.get(1999) == nil {
		t.Errorf("%d requests are left, want only the proposed ones and the relayed one", left.count)
	}
}

func TestABurstThatBackupsAwaitIsReleasedInSlicesFirst(t *testing.T) {
	l := flooded(t)
	l.Replica.c.RulesVersion = costRules
	for e := l.pend.all.Front(); e != nil; e = e.Next() {
		e.Value.(*group).shared = true
	}
	for _, c := range []struct{ timeouts, least, most int }{{4, 0, 0}, {5, 3, 3}, {8, 3, 3}, {9, 100, 2000}} {
		l.tick = uint64(c.timeouts) * l.timeout()
		l.chargeCosts([]cputime.Cost{{Owner: "mallory", Requests: 20, Took: 200_000, Rival: "alice"}})
		gathered(l)
		l.reviewHeld()
		if got := gathered(l)["mallory"]; got < c.least || got > c.most {
			t.Errorf("after %dT, a batch has %d requests, want %d to %d", c.timeouts, got, c.least, c.most)
		}
	}
}

// The programs behind a proxy share a name, so one large deletion must not pause or refuse the others' requests, which
// would hold up their keep-alives. Deleting a million keys takes about a second.
func TestOnlyRepeatedExpensiveRequestsHoldBackTheirOwner(t *testing.T) {
	for expensive, wantHeld := range map[int]bool{1: false, 2: true} {
		l := newLab(t, 4, 0, func(c *Config) { c.Limits.Signed = true })
		l.Replica.c.RulesVersion = costRules
		for range expensive {
			l.chargeCosts([]cputime.Cost{{Owner: "proxy", Requests: 1, Took: 1_500_000, Rival: "alice"}})
		}
		proxy := l.pend.client([]byte("proxy"))
		for k := range uint64(16) {
			l.pend.addGroup(proxy, signedBy(9, "proxy", k, "x"), []uint64{k}, -1)
		}
		refused := l.checkQuota(proxy, []uint64{16}, new(signedBy(9, "proxy", 16, "x"))) != OK
		if paused := gathered(l)["proxy"] == 0; paused != wantHeld || refused != wantHeld {
			t.Errorf("after %d expensive requests, paused=%t and refused=%t, want %t", expensive, paused, refused, wantHeld)
		}
		if !l.isCostly(proxy.owner) {
			t.Error("the owner is not costly, so a backup would accuse a primary that has no waiver left")
		}
	}
}

func TestALargeDeletionDirectlyAfterABulkLoadCausesNoPause(t *testing.T) {
	load := cputime.Cost{Owner: "proxy", Requests: 16, Bytes: 200_000, Took: 150_000}
	deletion := cputime.Cost{Owner: "proxy", Requests: 17, Bytes: 2000, Took: 150_000}
	for name, c := range map[string]struct {
		earlier, last cputime.Cost
		wantPaused    bool
	}{
		"a deletion after a load":    {load, deletion, false},
		"a load that goes on":        {load, load, true},
		"a deletion after deletions": {deletion, deletion, true},
	} {
		l := newLab(t, 4, 0, func(c *Config) { c.Limits.Signed = true })
		l.Replica.c.RulesVersion = costRules
		for range 200 {
			l.chargeCosts([]cputime.Cost{c.earlier})
			l.tick += uint64(c.earlier.Took / TickUS)
		}
		c.last.Rival = "alice"
		l.chargeCosts([]cputime.Cost{c.last})
		l.pend.addGroup(l.pend.client([]byte("proxy")), signedBy(9, "proxy", 0, "x"), []uint64{0}, -1)
		if paused := gathered(l)["proxy"] == 0; paused != c.wantPaused {
			t.Errorf("%s: paused=%t, want %t", name, paused, c.wantPaused)
		}
	}
}

// A backup measures the same work as the primary but pauses nobody, so the rests that it computes add up.
func TestANewPrimaryDoesNotEnforceTheRestsThatItComputedAsABackup(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.Limits.Signed = true })
	l.Replica.c.RulesVersion = costRules
	load := cputime.Cost{Owner: "proxy", Requests: 16, Bytes: 200_000, Took: 150_000, Rival: "alice"}
	for range 200 {
		l.chargeCosts([]cputime.Cost{load})
		l.tick += uint64(load.Took / TickUS)
	}
	l.hear(2, l.viewChange(2, 1, nil))
	l.hear(3, l.viewChange(3, 1, nil))
	if l.view != 1 {
		t.Fatalf("the replica is in view %d, want 1", l.view)
	}
	l.pend.addGroup(l.pend.client([]byte("proxy")), signedBy(9, "proxy", 0, "x"), []uint64{0}, -1)
	if gathered(l)["proxy"] != 1 {
		t.Error("the new primary paused the name for work that its predecessor had ordered")
	}
}
