package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A script is a source with an empty state. It sends its pages to the first attempt only.
type script struct {
	now, state feed.Cursor   // now is the current position, and state is that of the page of entries.
	standing   feed.Standing // standing is that of any cursor.
	pages      hasty
}

var clusterID = bytes.Repeat([]byte{1}, 32)

// after returns the cursor that follows a batch of the given era.
func after(batch uint64, era feed.Era) feed.Cursor {
	return feed.Cursor{Position: feed.Position{Batch: batch + 1}, Stamp: feed.Stamp{Era: era}}
}

// changeIn returns the page of a batch that has one change.
func changeIn(batch uint64, era feed.Era, topic string) feed.Page {
	at := feed.Position{Batch: batch}
	change := feed.Entry{Position: at, Era: era, Topic: topic, Op: []byte("k")}
	return feed.Page{From: at, Next: after(batch, era).Position, Stamp: change.Stamp(), Entries: []feed.Entry{change}}
}

func (s *script) Ask(_ context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.Answer, error) {
	switch {
	case subject == pbftv1.Subject_SUBJECT_STATE:
		result, err := signedanswer.EncodeState(&signedanswer.StateQuery{}, s.state, func(func(key, value []byte) bool) {})
		return &pbftv1.Answer{Result: result}, err
	case subject == pbftv1.Subject_SUBJECT_CHANGES:
		return nil, errors.New("no page is signed")
	case len(op) > 0:
		return &pbftv1.Answer{Result: signedanswer.EncodeStanding(s.state, s.standing)}, nil
	}
	return &pbftv1.Answer{ClusterId: clusterID, Result: signedanswer.EncodeNow(s.now)}, nil
}

func (s *script) Changes(ctx context.Context, wanted feed.Selection, from feed.Cursor) iter.Seq2[feed.Page, error] {
	pages := s.pages
	s.pages = nil
	return pages.Changes(ctx, wanted, from)
}

// items describes what a mirror passes on until it has nothing more to do.
func (s *script) items(t *testing.T, request Request) string {
	t.Helper()
	var all []string
	describe := func(items []Item) error {
		for _, item := range items {
			words := map[Kind]string{
				Reset: "reset " + item.Reason, Put: "put", Delete: "delete", Synced: fmt.Sprint("synced ", item.Batch),
			}
			all = append(all, words[item.Kind])
		}
		return nil
	}

	testport.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := Run(ctx, s, request, describe); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the mirror has ended with %v", err)
		}
	})
	return strings.Join(all, ", ")
}

// continuing returns a request for all entries, from a copy with the given cursor, cluster and prefix.
func continuing(at feed.Cursor, cluster []byte, prefix string) Request {
	earlier := Request{prefix: prefix}
	return Request{from: new(earlier.markAt(at, cluster))}
}

func TestACopyIsSyncedOnlyOnceTheChangesHaveReachedItsLastEntries(t *testing.T) {
	s := &script{now: after(1, 1), state: after(3, 1), standing: feed.Within}
	s.pages = hasty{changeIn(2, 1, feed.Put), changeIn(3, 1, feed.Delete)}

	if got, want := s.items(t, Request{}), "reset new, put, delete, synced 3"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The entries were those of batch 3, which a seal has dropped. The new history has another batch 3.
func TestEntriesOfABatchThatASealHasDroppedAreNeverSynced(t *testing.T) {
	for standing, reason := range map[feed.Standing]string{ //maporder: the cases are independent
		feed.Foreign: ReasonOtherHistory,
		feed.Trimmed: ReasonTrimmed,
	} {
		for _, first := range []feed.Page{changeIn(2, 2, feed.Put), changeIn(3, 1, feed.Put)} {
			s := &script{now: after(1, 1), state: after(3, 1), standing: standing, pages: hasty{first}}
			if got, want := s.items(t, Request{}), "reset new, reset "+reason; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
}

func TestAGapInTheChangesStartsTheCopyAfresh(t *testing.T) {
	gap := feed.Page{From: after(1, 1).Position, Next: after(3, 1).Position, Gap: true}
	s := &script{now: after(3, 1), state: after(3, 1), pages: hasty{gap}}

	if got, want := s.items(t, continuing(after(1, 1), clusterID, "")), "reset trimmed, synced 3"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestACopyIsSyncedAtOnceOnlyIfItsMarkIsTheCurrentOne(t *testing.T) {
	now := after(3, 1)
	for _, c := range []struct {
		name    string
		request Request
		want    string
	}{
		{name: "the current mark", request: continuing(now, clusterID, ""), want: "synced 3"},
		{name: "an earlier batch", request: continuing(after(2, 1), clusterID, "")},
		{name: "another era", request: continuing(after(3, 2), clusterID, "")},
		{name: "another cluster", request: continuing(now, []byte("other"), ""), want: "reset other_cluster, synced 3"},
		{name: "another prefix", request: continuing(now, clusterID, "a"), want: "reset other_prefix, synced 3"},
	} {
		s := &script{now: now, state: now}
		if got := s.items(t, c.request); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
