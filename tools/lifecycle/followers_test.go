//go:build linux

package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// payments returns a ledger in which one client has made a payment of 90 in each of the batches 1 to 3.
func payments(t *testing.T) (*ledger, []*request) {
	l := newLedger("till")
	for batch := range uint64(3) {
		q := l.beginKeyed("app/go")
		q.Batch = batch + 1
		wantError(t, l.finish(q, "90"), "")
	}
	return l, l.all()
}

// paid returns the log's entry for one of these payments.
func paid(batch int, result string) cluster.Item {
	return cluster.Item{Position: fmt.Sprint(batch, ".0"), Op: fmt.Sprint("pay app/go/", batch-1), Result: result}
}

func dump(entries ...cluster.Item) string {
	var lines strings.Builder
	for _, e := range entries {
		fmt.Fprintf(&lines, "{\"position\":%q,\"op\":%q,\"result\":%q}\n", e.Position, e.Op, e.Result)
	}
	return lines.String()
}

func TestTheLogMayDifferFromTheAnswersOnlyAsTheOperatorsHaveAccepted(t *testing.T) {
	first, second, third := paid(1, "90"), paid(2, "90"), paid(3, "90")
	lose := func(l *ledger, all []*request) { l.lose(all[2:]) }
	repay := func(l *ledger, _ []*request) { l.repay(3, "99") }

	for _, c := range []struct {
		accept func(*ledger, []*request)
		log    string
		want   string
	}{
		{nil, dump(first, second, third), ""},
		{nil, dump(first, second), "lacks 1 answered"},
		{nil, dump(first, second, third, second), "was executed before"},
		{nil, dump(first, second, paid(3, "99")), `the answer was "90"`},
		{lose, dump(first, second), ""},
		{lose, dump(first), "lacks 1 answered"},
		{lose, dump(first, second, third), "should have been lost"},
		{repay, dump(first, second, paid(3, "99")), ""},
		{repay, dump(first, paid(2, "99"), paid(3, "99")), `the answer was "90"`},
	} {
		l, all := payments(t)
		if c.accept != nil {
			c.accept(l, all)
		}
		_, err := l.checkLog(c.log)
		wantError(t, err, c.want)
	}
}

var testHistory = &history{entries: []cluster.Item{paid(1, "90"), paid(2, "99")}}

// verdict returns an error unless a follower has shown exactly the test's history.
func verdict(f follower) error {
	missing, err := f.compare(testHistory)
	if missing != "" {
		return errors.New(missing)
	}
	return err
}

func TestAFeedMustShowExactlyTheLog(t *testing.T) {
	for want, items := range map[string][]cluster.Item{
		"":                          {paid(1, "90"), paid(2, "99")},
		"has not shown":             {paid(1, "90")},
		`log has "pay app/go/0"`:    {{Type: "gap"}, paid(2, "99")},
		`with the result "90" at 2`: {paid(1, "90"), paid(2, "90")},
		"after the end":             {paid(1, "90"), paid(2, "99"), paid(3, "99")},
	} {
		f := &feed{}
		for _, item := range items {
			f.handle(item)
		}
		wantError(t, verdict(f), want)
	}
}

func TestAFeedMayEndOnlyAfterARewrite(t *testing.T) {
	otherHistory := cluster.Operation{Failed: true, OtherHistory: true}
	f := &feed{}
	f.handle(cluster.Item{Resume: "7.1@ab"})
	wantError(t, f.ended(otherHistory), "has kept its history")

	f.expectRewrite()
	wantError(t, verdict(f), "has neither ended")
	wantError(t, f.ended(otherHistory), "")
	if from := f.resume().From; from != "" {
		t.Errorf("the feed continues from %q, want the beginning", from)
	}

	f.handle(paid(1, "90"))
	f.handle(paid(2, "99"))
	wantError(t, verdict(f), "")
	wantError(t, f.ended(otherHistory), "has kept its history")
}

func TestAMirrorMustBeExactAtEachSynced(t *testing.T) {
	put := func(n int, value string) cluster.Item {
		return cluster.Item{Type: "put", Key: fmt.Sprint("app/go/", n), Value: value}
	}
	synced := func(batch uint64) cluster.Item { return cluster.Item{Type: "synced", Batch: batch} }

	for want, items := range map[string][]cluster.Item{
		"":                   {put(0, "90"), synced(1), put(1, "1"), put(1, "99"), synced(2)},
		"has not been":       {put(0, "90"), synced(1), put(1, "99")},
		`is "90", want "99"`: {put(0, "90"), put(1, "90"), synced(2)},
		"synced at batch 1":  {put(0, "90"), put(1, "99"), synced(1), synced(2)},
		"without a seal":     {{Type: "reset", Reason: "other_history"}, put(0, "90"), put(1, "99"), synced(2)},
	} {
		m := &mirror{}
		m.resume()
		for _, item := range items {
			m.handle(item)
		}
		wantError(t, verdict(m), want)
	}
}

func TestCurlRepeatsOnlyWhatTheManualSays(t *testing.T) {
	for response, want := range map[string]string{
		`{"result":"OK","idempotency_key":"k"} 200`: "known",
		`{"result":"OK"} 200`:                       "failed",
		`{"code":"UNAVAILABLE"} 503`:                "repeat",
		`{"code":"UNAUTHENTICATED"} 401`:            "failed",
	} {
		op := withResponse(cluster.Operation{Key: "k"}, response)
		if op.Known != (want == "known") || op.Failed != (want == "failed") {
			t.Errorf("%s gives %+v, want %s", response, op, want)
		}
	}
}
