package replica_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var etcdWorkSample = foundedSample{archive: "0.4-etcd.tgz", resume: time.Unix(1798738132, 0)}

// The results of full batches, large deletions and ordered sorted ranges depend on how the application counts its work.
// The replicas must arrive at the results and the state of the release when they execute them again.
func TestAReleasedLogOfHeavyEtcdOperationsIsReplayed(t *testing.T) {
	longtest.Slow(t)
	etcdWorkSample.run(t, func(c *foundedCluster) {
		status := c.start()
		c.checkCorrection(status)
		c.checkAdministration()
		c.checkEvidence()
		c.checkReceipt()
		var saved uint64
		for _, r := range status.Replicas {
			saved = max(saved, r.Claim.GetSaved())
		}
		found := c.census(c.checkLog(c.enactProposal()), saved)
		if !maps.Equal(found, replayedWork) {
			c.t.Errorf("after the saved state at batch %d, the log has\n%#v\nwant\n%#v", saved, found, replayedWork)
		}
		c.checkDeletions()
	})
}

func TestAReleasedBackupWithLargeDeletionsIsRestored(t *testing.T) {
	longtest.Slow(t)
	etcdWorkSample.run(t, func(c *foundedCluster) {
		c.restore()
		c.checkAdministration()
		c.enactProposal()
		c.checkDeletions()
	})
}

// replayedWork counts the operations in the sample that follow the saved state.
var replayedWork = map[string]int{
	"full batch":                          6,
	"write that passed a full batch":      5,
	"write that a full batch refused":     14,
	"keep-alive that passed a full batch": 1,
	"simple write within a name's limit":  128,
	"simple write above a name's limit":   4,

	"large deletion with prev_kv": 1,
	"large deletion in a txn":     1,
	"write to a deleted key":      2,
	"read of a deletion's events": 2,
	"revocation":                  2,
	"compaction":                  1,
	"page that had been swept":    2,

	"ranked range":          22,
	"sampled range":         5,
	"page with a bound":     1,
	"page with a cursor":    2,
	"abridged range":        5,
	"contrast with a pivot": 1,
	"short read":            4,
	"long read":             1,
}

// census counts the entries after batch saved by what they exercise.
func (c *foundedCluster) census(entries []pbftclient.Entry, saved uint64) map[string]int {
	found, full := map[string]int{}, uint64(0)
	for _, e := range entries {
		var o op.Op
		if e.Position.Batch <= saved || o.Decode(e.Op) != op.OK {
			continue
		}
		r, err := op.DecodeResult(e.Result)
		c.must(err)
		if r.Error == op.ErrAgain && full != e.Position.Batch {
			full = e.Position.Batch
			found["full batch"]++
		}
		for name, applies := range traits(&o, r, full == e.Position.Batch) { //maporder: counts
			if applies {
				found[name]++
			}
		}
	}
	return found
}

// traits says what an operation exercised. full is set if its batch had run out of time.
func traits(o *op.Op, r *op.Result, full bool) map[string]bool {
	q, ok := &o.Request, r.Error == op.OK
	write := o.Kind == op.KindRequest && !o.ReadOnly()
	sorted := ok && q.Kind == op.Range && q.Order.By != op.ByKey
	return map[string]bool{
		"write that passed a full batch":      full && write && ok,
		"write that a full batch refused":     write && r.Error == op.ErrAgain,
		"keep-alive that passed a full batch": full && o.Kind == op.KindKeepAlive && ok,
		"simple write within a name's limit":  string(q.Key) == "north/counter" && ok,
		"simple write above a name's limit":   string(q.Key) == "north/counter" && r.Error == op.ErrAgain,

		"large deletion with prev_kv": r.Response.Deleted > op.RunKeys && q.PrevKV,
		"large deletion in a txn":     len(r.Response.Responses) == 2 && r.Response.Responses[1].Deleted > op.RunKeys,
		"write to a deleted key":      ok && string(q.Value) == "again",
		"read of a deletion's events": len(r.Events) > 0 && r.Events[0].Deleted(),
		"revocation":                  ok && o.Kind == op.KindRevoke,
		"compaction":                  ok && o.Kind == op.KindCompact,
		"page that had been swept":    o.Kind == op.KindPage && r.Error == op.ErrCompacted,

		"ranked range":          sorted && q.Limit > 0 && q.Limit <= op.MaxRanked,
		"sampled range":         sorted && q.Limit > op.MaxRanked,
		"page with a bound":     sorted && q.Limit == 0 && len(o.Best) > 0,
		"page with a cursor":    sorted && len(o.Best) > 0 && o.Best[0] == op.CursorMark,
		"abridged range":        sorted && q.Abridged,
		"contrast with a pivot": ok && !sorted && q.Abridged && len(o.Best) > 0,
		"short read":            ok && o.Short,
		"long read":             ok && o.Long,
	}
}

// checkDeletions checks which keys the deletions have left, and that the last one, which was not swept, has its events.
func (c *foundedCluster) checkDeletions() {
	alice := c.client("alice")
	var last int64
	for prefix, want := range map[string]int64{"s": 8701, "d": 18, "l": 176, "e": 0, "o": 0} { //maporder: reads
		keys := op.Span{Key: []byte("north/" + prefix + "/"), End: []byte("north/" + prefix + "0")}
		r := c.order(alice, op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Range, Span: keys, CountOnly: true}})
		if last = r.Revision; r.Error != op.OK || r.Response.Count != want {
			c.t.Errorf("%s has %d keys (%v), want %d", keys.Key, r.Response.Count, r.Error, want)
		}
	}
	if c.restored { // A restore compacts the events away.
		return
	}

	deleted := op.Span{Key: []byte("north/s/08000"), End: []byte("north/s/09500")}
	read := op.Op{Kind: op.KindEvents, At: op.Position{Revision: last}, Spans: []op.Span{deleted}, PrevKV: true}
	next := 8000
	for more := true; more; {
		r := c.order(alice, read)
		for _, e := range r.Events {
			if want := fmt.Sprintf("north/s/%05d", next); !e.Deleted() || e.Prev == nil || string(e.Prev.Key) != want {
				c.t.Fatalf("got the event %+v, want the deletion of %s with its last value", e, want)
			}
			next++
		}
		read.At, more = r.Next, r.More
	}
	if next != 9500 {
		c.t.Errorf("the last deletion has %d events, want 1500", next-8000)
	}
}
