package execution

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// A refillLab is four replicas with keys and disks, which have executed the same batches.
type refillLab struct {
	t     *testing.T
	hosts [4]*host
	truth *reference
	tick  uint64
	busy  bool
	queue []func()
	lie   func(from int, m *message.HistoryAnswer) *message.HistoryAnswer // lie may alter or drop an answer.
	pages int                                                             // pages counts the bytes of all pages sent.
}

const labBatches = 45

func newRefillLab(t *testing.T, version uint64, size int) *refillLab {
	l, cfg := &refillLab{t: t}, emitterConfig()
	signedConfig(&cfg)
	cfg.N, cfg.RulesVersion, cfg.HistoryBytes, cfg.ReplyBytes, cfg.AdminQuorum = 4, version, 1, 1<<16, 1
	l.truth = newReference(t, cfg, newEmitter())
	for i := range l.hosts {
		cfg.Self = message.ReplicaID(i)
		l.hosts[i] = newHost(t, cfg, newEmitter)
	}
	grant := grantFor("a", 1, request.RightSubmit, 4)
	l.execute(signedBy(t, 0, "admin", request.KindConfig, 1, grant.AppendOp(nil)))
	put := func(number uint64) request.GroupView {
		return signedBy(t, 1, "a", request.KindOperation, number, fmt.Append(nil, "op", number, text(size*int(number%2))))
	}
	l.execute(put(1), put(2), put(2))
	l.execute(put(1), put(2), signedBy(t, 2, "stranger", request.KindOperation, 1, nil))
	l.execute()
	l.execute(retirement(t, 1, "a/x"), put(5000), put(3))
	for n := l.truth.lastN; n < labBatches; n++ {
		l.execute(put(5000 + n))
	}
	return l
}

// execute has all replicas execute a batch, which is a null batch if it has no groups.
func (l *refillLab) execute(groups ...request.GroupView) {
	x := l.hosts[0].batch(l.truth.lastN%15 == 14, groups...)
	if len(groups) == 0 {
		x = &consensus.Exec{N: x.N, Digest: testCluster.NullDigest(0, x.N)}
	}
	l.truth.execute(x)
	for _, h := range l.hosts {
		h.execute(x)
		h.settle()
	}
}

// erase deletes a range of batches from some tables of a replica, and restarts it.
func (l *refillLab) erase(i int, first, last uint64, tables string) {
	h := l.hosts[i]
	save, err := h.db.NewSave()
	for _, table := range []byte(tables) {
		if err == nil && table == tablePosition {
			err = save.Delete(inventoryKey)
		} else if err == nil {
			err = save.DeleteRange(keyOf(nil, table, first), keyOf(nil, table, last+1))
		}
	}
	if err != nil || save.Commit() != nil {
		l.t.Fatalf("cannot erase the batches: %v", err)
	}
	h.crash()
}

// asReleased leaves the history as release 0.3 would have written it, without links or an inventory.
func (l *refillLab) asReleased() {
	for i := range l.hosts {
		l.erase(i, 1, labBatches, "ls")
	}
}

func (l *refillLab) post(from int) Post {
	return func(to message.ReplicaID, m message.Message) {
		l.queue = append(l.queue, func() {
			answer, ok := m.(*message.HistoryAnswer)
			if !ok {
				l.hosts[to].Serve(message.ReplicaID(from), m, l.post(int(to)))
				return
			}
			if answer.Subject != message.HistoryHoldings {
				l.pages += len(answer.Data)
			}
			if l.lie != nil {
				answer = l.lie(from, answer)
			}
			if answer != nil {
				l.hosts[to].ReceiveHistory(message.ReplicaID(from), answer, l.tick, l.post(int(to)))
			}
		})
	}
}

// pass runs the replicas for the given number of tenths of a second.
func (l *refillLab) pass(steps int) {
	for range steps {
		l.tick += 10
		for i, h := range l.hosts {
			if l.busy {
				h.saver.executed--
			}
			h.Tick(l.tick, nil)
			h.Refill(l.post(i))
		}
		for len(l.queue) > 0 {
			takeFirst(&l.queue)()
		}
		for _, h := range l.hosts {
			h.commit()
		}
	}
}

// held restarts a replica, checks that everything on its disk is true, and returns what it holds.
func (l *refillLab) held(i int) (held archive.Holdings) {
	l.t.Helper()
	l.hosts[i].crash()
	for got := range l.hosts[i].Records(1, archive.MaxBatch, true) {
		want := historyStore{l.truth.Engine}.Record(got.Header.N, true)
		got.Keep(got.Parts)
		if want.Keep(got.Parts); !bytes.Equal(got.Append(nil, testCluster), want.Append(nil, testCluster)) {
			l.t.Fatalf("replica %d holds %+v, want %+v", i, got, want)
		}
		held.Add(got.Header.N, got.Parts)
	}
	return held
}

func (l *refillLab) wantAll(i int, parts ...archive.Part) {
	l.t.Helper()
	held := l.held(i)
	for _, p := range parts {
		if held[p].Count() != l.truth.lastN || !slices.Equal(held[p], l.hosts[i].Holdings()[p]) {
			l.t.Errorf("replica %d holds part %d of batches %v and lists %v, want all", i, p, held[p], l.hosts[i].Holdings()[p])
		}
	}
	if _, err := Inspect(l.hosts[i].cfg, l.hosts[i].db); err != nil {
		l.t.Error(err)
	}
}

var readable = []archive.Part{archive.Batch, archive.Results, archive.Events}

func TestWhateverIsLostOfTheHistoryComesBackWithoutBeingAskedFor(t *testing.T) {
	for _, version := range []uint64{2, rules.Latest} {
		l := newRefillLab(t, version, 100)
		for _, tables := range []string{"h", "i", "r", "l", "hirl", "hirls"} {
			l.erase(0, 1, 12, tables)
			l.erase(0, 30, 33, tables)
			l.pass(30)
			l.wantAll(0, append(readable, archive.Proof)...)
		}
		wantFollowed(t, l.hosts[0].Engine, feed.Events, feed.First, followed(t, l.truth.Engine, feed.Events, feed.First)...)
	}
}

func TestOneCopyIsEnoughForWhatTheHistoryTreeCovers(t *testing.T) {
	for _, test := range []struct {
		version  uint64
		released bool
	}{{rules.Latest, false}, {2, false}, {2, true}, {0, true}} {
		t.Run(fmt.Sprint(test), func(t *testing.T) {
			l := newRefillLab(t, test.version, 100)
			if test.released {
				l.asReleased()
			}
			for i := range 3 {
				l.erase(i, 1, 37, "hirl")
			}
			l.pass(50)
			sent := l.pages
			if l.pass(1000); l.pages != sent {
				t.Errorf("the replicas fetched %d more bytes although there was nothing to gain", l.pages-sent)
			}
			l.wantAll(0, archive.Batch, archive.Results)
			if got, want := l.held(0)[archive.Events].Contains(20), test.version >= rules.OutputsSince; got != want {
				t.Errorf("the events were accepted from a single copy: %v, want %v", got, want)
			}
		})
	}
}

func TestWhatTheTreeCannotProveNeedsTwoCopies(t *testing.T) {
	l := newRefillLab(t, 2, 100)
	for i := range l.hosts {
		l.erase(i, 1, labBatches, "lrs") // Without results, no link can be reconstructed.
	}
	l.erase(0, 1, 20, "hi")
	l.erase(1, 1, 20, "hi")
	l.erase(2, 1, 10, "hi")
	l.pass(50)
	s := l.hosts[0].HistoryStatus()
	if got := fmt.Sprint(l.held(0)[archive.Batch], s.Scarce, s.Unconfirmed); got != "11 to 45 1 to 10 1 to 10" {
		t.Errorf("the held, scarce and unconfirmed batches are %s, want 11 to 45, and 1 to 10 twice", got)
	}
}

// falsify changes one field of each record in a page, and keeps the page well formed.
func falsify(r *rand.Rand, page []byte) []byte {
	in := crypto.NewReader(bytes.Clone(page))
	for range in.U8() {
		archive.ReadStep(&in)
	}
	out := bytes.Clone(page[:len(page)-in.Len()])
	for in.Len() > 0 {
		x, _ := archive.ReadRecord(&in, testCluster)
		fields := [][]byte{x.Outcomes, x.Results, x.Events, nil}
		if x.Link != nil {
			fields = append(fields, x.Link.Answers, x.Link.ResultsRoot[:])
		}
		if f := fields[r.IntN(len(fields))]; len(f) > 0 {
			f[r.IntN(len(f))] ^= 1
		} else if r.IntN(2) == 0 {
			x.TimeUS++
		} else {
			x.Keep(archive.Parts(r.IntN(16)) | 1)
		}
		out = x.Append(out, testCluster)
	}
	return out
}

func TestALiarCanNeitherPlantNorWithholdHistory(t *testing.T) {
	for seed := range longtest.Pick[uint64](3, 60) {
		r := rand.New(rand.NewPCG(seed, 1))
		l := newRefillLab(t, []uint64{rules.Latest, 2, 2}[seed%3], 100)
		if seed%3 == 2 {
			l.asReleased()
		}
		alone, lies := true, 0
		l.lie = func(from int, m *message.HistoryAnswer) *message.HistoryAnswer {
			switch {
			case from > 1 && alone:
				return nil
			case from != 1 || m.Subject == message.HistoryHoldings:
			case m.Subject == message.HistoryMarks || !alone && r.IntN(2) == 0:
				return nil
			case r.IntN(4) == 0:
				m.Data[r.IntN(len(m.Data))]++
			default:
				m.Data = falsify(r, m.Data)
				lies++
			}
			return m
		}
		for range 4 {
			l.erase(0, 1, 40, "hirl")
			l.pass(100)
			l.held(0)
		}
		alone = false
		l.pass(300)
		if l.wantAll(0, readable...); lies == 0 {
			t.Errorf("seed %d: the liar was never asked", seed)
		}
	}
}

// A faulty primary can order a forged group beside a real one with the same number. An older leaf does not say which of
// the two was skipped, so a liar could swap them.
func TestASkippedRequestCannotBePassedOffAsExecuted(t *testing.T) {
	l := newRefillLab(t, 2, 0)
	l.execute(signedBy(t, 2, "a", request.KindOperation, 5100, []byte("forged")),
		signedBy(t, 1, "a", request.KindOperation, 5100, []byte("real")))
	r := historyStore{l.truth.Engine}.Record(l.truth.lastN, true)
	r.Outcomes = []byte{r.Outcomes[1], r.Outcomes[0]}
	b, err := r.Parse()
	if parts := archive.NewProver(&l.truth.frontier, nil).Prove(r, b); err != nil || parts != 0 {
		t.Errorf("the parts %b were proved, with error %v; want none", parts, err)
	}
}

func TestARefillIsPacedResumesAndFetchesEachBatchOnce(t *testing.T) {
	longtest.Slow(t)
	l := newRefillLab(t, 2, 400<<10) // With its result and its event, a batch does not fit into one message.
	l.erase(0, 1, labBatches, "hirl")
	l.busy = true
	l.pass(6)
	if got := l.held(0)[archive.Batch]; len(got) == 0 || got.Contains(10) {
		t.Fatalf("a busy replica has fetched batches %v in 0.6 s, want only some of the newest", got)
	}
	size := 0
	for r := range l.truth.Records(1, l.hosts[0].Holdings()[archive.Batch][0].First-1, true) {
		size += r.Size()
	}
	l.pages = 0
	l.pass(100)
	if l.wantAll(0, readable...); l.pages > size*101/100 {
		t.Errorf("%d bytes were sent for the remaining %d", l.pages, size)
	}
}

func TestARefillFetchesOnlyWhatHistoryKeepAsksFor(t *testing.T) {
	l := newRefillLab(t, rules.Latest, 1000)
	h := l.hosts[0]
	for _, keep := range []int64{20_000, 50_000, 70_000} {
		h.cfg.HistoryKeep = keep
		if h.crash(); h.TrimHistory() != nil {
			t.Fatal("cannot trim the history")
		}
		l.pass(30)
		size, sent := int64(0), l.pages
		for r := range h.Records(1, labBatches, true) {
			size += h.entryOf(r).diskSize()
		}
		if held := l.held(0)[archive.Batch]; len(held) != 1 || size < keep*8/10 || size > keep*11/10 {
			t.Errorf("with a limit of %d bytes, the replica holds batches %v, of %d bytes", keep, held, size)
		}
		if l.pass(30); l.pages != sent {
			t.Errorf("with a limit of %d bytes, the replica keeps fetching batches that it has no room for", keep)
		}
	}
}

func TestLoweringHistoryKeepDropsOnlyTheExcess(t *testing.T) {
	h, _ := quietHost(t, nil)
	for n := range uint64(44) {
		if n == 40 {
			h.cfg.HistoryKeep = 32_000 // This is room for 20 batches.
			if h.crash(); h.TrimHistory() != nil {
				t.Fatal("cannot trim the history")
			}
		}
		h.run("a", n, "put k "+text(1000))
	}
	if held := h.Holdings()[archive.Batch]; held.Count() < 15 || held.Count() > 20 {
		t.Errorf("the history holds batches %v, want the last 15 to 20", held)
	}
}

func TestReconstructedLinksOutlastTheBatchesBeforeThem(t *testing.T) {
	l := newRefillLab(t, 2, 100)
	l.asReleased()
	l.pass(10)
	l.erase(3, 1, 3, "hirl")
	for i := range 3 {
		l.erase(i, 1, labBatches, "hirl")
	}
	l.pass(50)
	if got := l.held(0)[archive.Results].String(); got != "4 to 45" {
		t.Errorf("replica 0 has copied batches %s, want 4 to 45", got)
	}
	if got := l.hosts[1].HistoryStatus().Lost.String(); got != "1 to 3" {
		t.Errorf("batches %s are reported as lost, want 1 to 3", got)
	}
}

func TestALiarCannotKeepAReplicaBusyWithUselessPages(t *testing.T) {
	l := newRefillLab(t, rules.Latest, 0)
	l.erase(0, 1, labBatches, "hirl")
	l.lie = func(from int, m *message.HistoryAnswer) *message.HistoryAnswer {
		if from != 1 {
			return nil
		}
		if m.Subject == message.HistoryRecords {
			r := historyStore{l.truth.Engine}.Record(m.Last, true)
			r.Events = make([]byte, 1_000_000)
			m.Data = r.Append([]byte{0}, testCluster)
		}
		return m
	}
	l.pass(50)
	if got := l.hosts[0].HistoryStatus().Received; got < 1e6 || got > 1e7 {
		t.Errorf("the replica took %d useless bytes in 5 s, want between 1 and 10 MB", got)
	}
}

// The root covers each batch's outcomes, results, events and administrative answers. Never update it.
func TestTheHistoryTreeOfRulesVersion3IsFrozen(t *testing.T) {
	const want = "20ae7260afc91693a0e3571f58129e5105f5e4261afcc51d6df35ff321940dee"
	if got := newRefillLab(t, 3, 100).truth.frontier.Root(testCluster).Hex(); got != want {
		t.Errorf("the root is %s, want %s", got, want)
	}
}
