package gateway

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// lateStandIn has one request, which gets its result only while the server is waiting for it.
type lateStandIn struct {
	StandIn
	finish func()
	done   atomic.Bool
}

func (l *lateStandIn) Busy() bool {
	if l.done.Swap(true) {
		return false
	}
	l.finish()
	return true
}

func TestAStoppingProxyPostsTheRepliesThatItOwes(t *testing.T) {
	var posts atomic.Int32
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { posts.Add(1) }))
	defer receiver.Close()

	c, err := config.Parse("sample", []byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	c.NetworkTimeout = maxWait
	backend := newFake(c)
	defer close(backend.tasks)
	s, err := New(Options{Config: c}, backend)
	if err != nil {
		t.Fatal(err)
	}
	late := &lateStandIn{finish: func() { s.PostReply(Posting{Client: "7", URL: []byte(receiver.URL)}) }}
	s.role = proxyRole{s: s, cluster: late}

	if err := s.Stop(t.Context()); err != nil || posts.Load() != 1 {
		t.Errorf("%d replies were posted, want 1; error: %v", posts.Load(), err)
	}
}

// idleBackend never executes another batch.
type idleBackend struct{ completeBackend }

func (idleBackend) Follow(ctx context.Context, _ feed.Kind, _ feed.Position, _ func(*feed.Page) error) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestAnIdleFollowerDoesNotHoldUpAStoppingReplica(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := &Server{backend: idleBackend{}}
		s.leaving, s.leave = context.WithCancel(context.Background())
		const stopAt = time.Second
		time.AfterFunc(stopAt, s.leave)

		began := time.Now()
		question := &message.FetchSignature{Subject: int32(pbftv1.Subject_SUBJECT_LOG), Op: []byte("7.0")}
		err := s.findPageEnd(t.Context(), question, nil)
		if waited := time.Since(began); !errors.Is(err, errStopping) || waited != stopAt {
			t.Errorf("the wait for a page ended after %v with the error %v, want %v and %v", waited, err, stopAt, errStopping)
		}
	})
}
