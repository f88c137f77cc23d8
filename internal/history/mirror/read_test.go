package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A laggard has signed each page of the state as early as the question allows. Each key's value is the batch.
type laggard struct {
	now     uint64
	keys    []string
	noLimit bool // noLimit makes it refuse limits, like the previous release.
	sealed  bool // sealed makes it disown the next cursor.
}

func cursorAfter(n uint64) feed.Cursor { return feed.Cursor{Position: feed.Position{Batch: n + 1}} }

func (l *laggard) Ask(_ context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.Answer, error) {
	if subject == pbftv1.Subject_SUBJECT_POSITION {
		return &pbftv1.Answer{Result: signedanswer.EncodeNow(cursorAfter(l.now))}, nil
	}

	q, err := signedanswer.ParseStateQuery(op)
	switch {
	case err != nil, l.noLimit && q.Limit > 0:
		return nil, errors.Join(err, errors.New("the question is invalid"))
	case l.sealed:
		l.sealed = false
		return &pbftv1.Answer{Result: signedanswer.EncodeNoState()}, nil
	}

	result, err := signedanswer.EncodeState(&q, cursorAfter(q.After.Seen()), func(yield func(key, value []byte) bool) {
		for _, key := range l.keys {
			selected := strings.HasPrefix(key, q.Prefix) && key >= string(q.Start)
			if selected && !yield([]byte(key), fmt.Append(nil, q.After.Seen())) {
				return
			}
		}
	})
	return &pbftv1.Answer{Result: result}, err
}

func describePage(p Page, err error) string {
	var words []string
	for _, entry := range p.Entries {
		words = append(words, entry.Key+"="+string(entry.Value))
	}
	return fmt.Sprint(words, " ", p.More, " ", err)
}

func TestAGetReturnsItsOwnEntryAsOfNow(t *testing.T) {
	cases := map[string]string{"a": "[a=7]", "a/": "[]", "a/1": "[a/1=7]", "": "[=7]", "c": "[]"}
	for _, noLimit := range []bool{false, true} {
		src := &laggard{now: 7, keys: []string{"", "a", "a/1", "a/2", "b"}, noLimit: noLimit}
		for _, key := range slices.Sorted(maps.Keys(cases)) {
			if got, want := describePage(Get(t.Context(), src, key)), cases[key]+" false <nil>"; got != want {
				t.Errorf("a get of %q gave %s, want %s (without limits: %t)", key, got, want, noLimit)
			}
		}
	}
}

func TestAPageIsTheSameWhetherOrNotTheReplicasKnowLimits(t *testing.T) {
	for _, test := range []struct {
		wanted Range
		want   string
	}{
		{Range{Prefix: "a", Limit: 2, Values: true}, "[a=7 a/1=7] true"},
		{Range{Prefix: "a", Limit: 3}, "[a= a/1= a/2=] false"},
		{Range{Prefix: "a", After: "a", Limit: 1}, "[a/1=] true"},
		{Range{Prefix: "a/", After: "a", Limit: 1}, "[a/1=] true"},
		{Range{Prefix: "a/", After: "a/2", Limit: 1}, "[] false"},
		{Range{Prefix: "a", After: "aa", Limit: 1}, "[] false"},
		{Range{Prefix: "a", After: "b", Limit: 1}, "[] false"},
		{Range{Limit: 1}, "[= a=] true"},
		{Range{Limit: 2}, "[= a=] true"},
	} {
		for _, noLimit := range []bool{false, true} {
			src := &laggard{now: 7, keys: []string{"", "a", "a/1", "a/2", "b"}, noLimit: noLimit}
			if got := describePage(ReadPage(t.Context(), src, test.wanted)); got != test.want+" <nil>" {
				t.Errorf("%+v gave %s, want %s (without limits: %t)", test.wanted, got, test.want, noLimit)
			}
		}
	}
}

func TestASealDoesNotMakeAnEntrySeemAbsent(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		src := &laggard{now: 7, keys: []string{"a"}, sealed: true}
		if got := describePage(Get(t.Context(), src, "a")); got != "[a=7] false <nil>" {
			t.Errorf("got %s, want the entry", got)
		}
	})
}
