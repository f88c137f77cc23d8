package execution

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// forgeries lists the ways to alter a record that leave its checksums valid.
var forgeries = map[string]func(r *archive.Record){
	"operation": func(r *archive.Record) {
		r.Body = bytes.Replace(r.Body, []byte("op"), []byte("no"), 1)
		r.Header = reheaded(r)
	},
	"time":   func(r *archive.Record) { r.TimeUS++ },
	"result": func(r *archive.Record) { r.Results[len(r.Results)-1]++ },
	"link":   func(r *archive.Record) { r.Link.ResultsRoot[0]++ },
}

// reheaded returns the header that matches a record's body, which has one group.
func reheaded(r *archive.Record) message.Header {
	in := crypto.NewReader(r.Body)
	in.U32()
	group, err := request.ParseGroup(in.Bytes())
	if err != nil {
		panic(err)
	}
	return message.NewBatch(r.Cluster, r.Header, []request.GroupView{group}).Header
}

// alter changes batch n on the disk of a replica, and restarts it. With relink, it also recomputes the links above.
func (l *refillLab) alter(i int, n uint64, edit func(*archive.Record), relink bool) {
	h := l.hosts[i]
	h.crash()

	r := historyStore{h.Engine}.Record(n, true)
	edit(r)
	changed := []*archive.Record{r}
	for relink && archive.Parent(r.Header.N) <= h.lastN {
		step := r.Step()
		node := step.Leaf
		for _, peak := range slices.Backward(step.Merged) {
			node = testCluster.Node(peak, node)
		}

		r = historyStore{h.Engine}.Record(archive.Parent(step.N), true)
		r.Link.Merged[len(r.Link.Merged)-1-archive.Height(step.N)] = node
		changed = append(changed, r)
	}

	if err := h.ImportHistory(changed); err != nil {
		l.t.Fatal(err)
	}
	h.crash()
}

func TestAnAlteredBatchIsDetectedAndReplaced(t *testing.T) {
	for _, version := range []uint64{2, rules.Latest} {
		l := newRefillLab(t, version, 100)
		for name, edit := range forgeries {
			for _, n := range []uint64{9, 12, 32, labBatches} {
				for _, relink := range []bool{false, true} {
					l.alter(0, n, edit, relink)
					_, err := Inspect(l.hosts[0].cfg, l.hosts[0].db)
					if !errors.Is(err, ErrHistory) || (!relink && !strings.Contains(err.Error(), fmt.Sprint("at batch ", n))) {
						t.Fatalf("rules %d, the %s of batch %d, relinked %v: got %v", version, name, n, relink, err)
					}

					l.pass(60)
					l.wantAll(0, append(readable, archive.Proof)...)
				}
			}
		}
	}
}

// Two replicas may have taken their history from one copy, so f+1 of them prove less than the tree does.
func TestNoNumberOfCopiesOutweighsTheHistoryTree(t *testing.T) {
	l := newRefillLab(t, rules.Latest, 100)
	l.erase(0, 9, 9, "hirl")
	for i := 1; i < 4; i++ {
		l.alter(i, 9, forgeries["operation"], false)
		l.hosts[i].saver.scrub.dueAt = math.MaxUint64 // They go on vouching for it.
	}

	l.pass(60)
	if held := l.held(0)[archive.Batch]; held.Contains(9) || held.Count() != labBatches-1 {
		t.Errorf("the replica holds the batches %v, want all but 9", held)
	}
}

func TestAReplicaStopsVouchingForAnAlteredBatchThatNobodyCanReplace(t *testing.T) {
	l := newRefillLab(t, rules.Latest, 100)
	l.alter(0, 9, forgeries["operation"], false)
	for i := 1; i < 4; i++ {
		l.erase(i, 9, 9, "hirl")
	}

	l.pass(60)
	h := l.hosts[0]
	if page := h.Dump(9, 1<<20); page.Begin != 10 || h.Holdings()[archive.Batch].Contains(9) {
		t.Errorf("its dump begins with batch %d, and it lists %v, want a gap at 9", page.Begin, h.Holdings()[archive.Batch])
	}
}

func TestAnAlteredBatchDoesNotPassWithoutItsLink(t *testing.T) {
	l := newRefillLab(t, rules.Latest, 100)
	l.alter(0, 9, forgeries["operation"], false)
	l.erase(0, 9, 9, "l")

	summary, err := Inspect(l.hosts[0].cfg, l.hosts[0].db)
	if !errors.Is(err, ErrHistory) || !strings.Contains(err.Error(), "batch 9 has lost its") || summary.Unproved != 1 {
		t.Errorf("got %v and %d unproved batches, want an error about batch 9", err, summary.Unproved)
	}
}

// wantWithdrawn checks that no way of reading the history reveals one of the batches from first to last, and that the
// next batch is unaffected.
func wantWithdrawn(t *testing.T, h *host, first, last uint64) {
	t.Helper()
	listed := h.Holdings()[archive.Batch].Intersect(archive.Span(first, last+1))
	if listed.String() != fmt.Sprint(last+1) {
		t.Errorf("of batches %d to %d, the replica lists %v, want only the last", first, last+1, listed)
	}

	page, _ := h.Page(feed.Log, feed.Position{Batch: first})
	for way, begins := range map[string]uint64{
		"a dump":             h.Dump(first, 1<<20).Begin,
		"the log":            h.Log(first, 1)[0].Header.N,
		"a backup or refill": slices.Collect(h.Records(first, last+1, false))[0].Header.N,
		"a peer's catch-up":  h.Committed(1, first, last+1, 1)[0].N,
		"a feed":             page.Next.Batch,
	} {
		if begins != last+1 {
			t.Errorf("%s goes on with batch %d, want %d", way, begins, last+1)
		}
	}

	for n := max(first, 6); n <= last; n++ { // From batch 6 on, batch n has request 4999+n.
		if _, _, err := h.ReceiptIn(n, "a", 4999+n); err == nil {
			t.Errorf("the replica would sign a receipt for batch %d", n)
		}
	}
}

// This is what replicas hold after they have all executed the same batches under the wrong settings.
func TestAWholeWrongBranchIsWithdrawnEvenAfterARestart(t *testing.T) {
	l := newRefillLab(t, rules.Latest, 100)
	for i := range l.hosts {
		l.alter(i, 9, forgeries["operation"], true)
	}
	l.erase(0, 12, 12, "hirl") // The links of batches 9 to 11 no longer lead to the wrong node.

	l.pass(60)
	for _, h := range l.hosts {
		wantWithdrawn(t, h, 1, 32)
		h.crash()
		wantWithdrawn(t, h, 1, 32)
	}
}

// The other replicas have not audited their copies yet, or run an earlier release.
func TestNoConfirmersCanBringBackAWrongBranch(t *testing.T) {
	for name, withheld := range map[string]bool{"an empty replica": false, "a replica that has withdrawn it": true} {
		t.Run(name, func(t *testing.T) {
			l := newRefillLab(t, rules.Latest, 100)
			for i := range l.hosts {
				l.alter(i, 9, forgeries["operation"], true)
			}

			if !withheld {
				l.erase(0, 1, 32, "hirl")
			}
			for i := 1; i < 4; i++ {
				if withheld { // Without the node at its top, nothing shows that the others' branch is wrong.
					l.erase(i, 32, 32, "hirl")
				}
				l.hosts[i].saver.scrub.dueAt = math.MaxUint64
			}

			l.pass(60)
			wantWithdrawn(t, l.hosts[0], 1, 32)
		})
	}
}

func TestAWithdrawnBatchReturnsOnceTheTreeProvesIt(t *testing.T) {
	l := newRefillLab(t, rules.Latest, 100)
	l.alter(0, 32, forgeries["time"], false)
	for i := 1; i < 4; i++ {
		l.erase(i, 1, 31, "hirl")
	}

	l.pass(60)
	l.wantAll(0, append(readable, archive.Proof)...)
}

// The replica executes some batches wrongly, and fetches a later state before any checkpoint has shown that.
func TestResultsThatATransferHasSkippedAreAuditedAfterTheRefill(t *testing.T) {
	l := newRefillLab(t, rules.Latest, 100)
	h := newHost(t, l.hosts[3].cfg, newEmitter)
	l.hosts[3] = h
	h.Refill(func(message.ReplicaID, message.Message) {}) // The audit after the start finds nothing.
	for _, x := range l.truth.execs[:11] {
		late := *x
		late.TimeUS++
		h.execute(&late)
	}

	r := newRing(t, 0, 0, puts)
	for i := range l.hosts {
		r.engines[i] = l.hosts[i].Engine
	}
	r.install(labBatches)
	h.settle()

	l.pass(60)
	l.wantAll(3, append(readable, archive.Proof)...)
}
