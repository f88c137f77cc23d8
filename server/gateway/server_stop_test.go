package gateway

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/replica/backend"
)

// lateStandIn has one request, which gets its result only while the server is waiting for it.
type lateStandIn struct {
	backend.StandIn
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
	s.standIn = &lateStandIn{finish: func() { s.PostReply(Posting{Client: "7", URL: []byte(receiver.URL)}) }}

	if err := s.Stop(t.Context()); err != nil || posts.Load() != 1 {
		t.Errorf("%d replies were posted, want 1; error: %v", posts.Load(), err)
	}
}
