package keyhistory

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A script answers with its pages in turn, each after a delay, in a cluster that has executed nine batches. It falls
// silent once they are used up.
type script struct {
	mirror.Source
	pages []feed.Page
	delay time.Duration

	rollback rules.Rollback // rollback is what a dated cursor is checked against.
}

func (s *script) Ask(ctx context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.Answer, error) {
	if subject == pbftv1.Subject_SUBJECT_POSITION {
		return &pbftv1.Answer{Result: s.position(op)}, nil
	}
	if len(s.pages) == 0 {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	time.Sleep(s.delay)
	q, err := signedanswer.ParseWritesQuery(op)
	page := s.pages[0]
	page.From = q.From.Position
	s.pages = s.pages[1:]
	return &pbftv1.Answer{Result: signedanswer.EncodeStamped(page)}, err
}

func (s *script) position(op []byte) []byte {
	c, err := feed.ParseCursor(string(op))
	switch reused := c.Reused(s.rollback); {
	case err != nil:
		return signedanswer.EncodeNow(feed.Cursor{Position: at(10)})
	case reused != nil:
		return signedanswer.EncodeReused(reused)
	case c.Stamped() && s.rollback.Happened() && c.Seen() > s.rollback.Batch:
		return signedanswer.EncodeStanding(c, feed.Foreign)
	}
	return signedanswer.EncodeStanding(c, feed.Within)
}

func at(batch uint64) feed.Position { return feed.Position{Batch: batch} }

func (s *script) lines(ctx context.Context) (string, error) {
	var lines []byte
	r := Request{Key: []byte("a key"), From: feed.Cursor{Position: feed.First}}
	err := Run(ctx, s, r, func(items []Item) error {
		lines = AppendLines(lines, r.Key, items)
		return nil
	})
	return string(lines), err
}

func TestASearchJoinsItsGapsAndShowsItsProgress(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := &script{delay: 400 * time.Millisecond, pages: []feed.Page{
			{Next: at(2), Gap: true},
			{Next: at(4), Gap: true},
			{Next: at(6), Entries: []feed.Entry{
				{Position: at(4), Client: "erp\n", Number: 7, Op: []byte("north"), Topic: feed.Put, Value: []byte("\xff")},
				{Position: at(5), Op: []byte("timer"), Topic: feed.Delete},
			}},
			{Next: at(8)},
			{Next: at(10), Gap: true},
		}}

		const key, time = `"key":"a key","key_base64":"YSBrZXk="`, `"time":"1970-01-01T00:00:00.000000Z"`
		want := `{"type":"gap","gap":{"first":1,"last":3},"resume":"4.0"}
{"type":"put",` + key + `,"value_base64":"/w==","position":"4.0",` + time +
			`,"organisation":"north","client":"erp\u000a","number":7,"resume":"4.1"}
{"type":"delete",` + key + `,"position":"5.0",` + time + `,"cause":"timer","resume":"5.1"}
{"type":"progress","progress":{"first":1,"last":9,"searched":5},"resume":"6.0"}
{"type":"gap","gap":{"first":8,"last":9},"resume":"10.0"}
{"type":"end","end":{"first":1,"last":9},"resume":"10.0"}
`
		if got, err := s.lines(t.Context()); err != nil || strings.ReplaceAll(got, `\n`, `\u000a`) != want {
			t.Errorf("got %v after\n%swant\n%s", err, got, want)
		}
	})
}

func TestASearchThatCannotGoOnFailsWithoutAnEnd(t *testing.T) {
	for want, pages := range map[string][]feed.Page{
		"the history is incomplete": {{Next: at(5)}},
		"must end after it begins":  {{Next: at(5)}, {Next: at(3)}},
	} {
		testport.Bubble(t, func(t *testing.T) {
			lines, err := (&script{pages: pages}).lines(t.Context())
			if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, context.DeadlineExceeded) || lines != "" {
				t.Errorf("got %v after %q, want %q", err, lines, want)
			}
		})
	}
}

func TestAGapDoesNotHideARollbackDuringTheSearch(t *testing.T) {
	for _, stamp := range []feed.Stamp{{}, {Era: 1, TimeUS: 5}} {
		s := &script{
			pages:    []feed.Page{{Next: at(6), Stamp: stamp}, {Next: at(8), Gap: true}, {Next: at(10), Gap: true}},
			rollback: rules.Rollback{TimeUS: 1000, Batch: 3, First: 3},
		}
		if lines, err := s.lines(t.Context()); !errors.Is(err, feed.ErrOtherHistory) {
			t.Errorf("got %v after %q, want the search to be refused", err, lines)
		}
	}
}
