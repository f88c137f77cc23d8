package etcdproxy

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
)

// idSuffix is the middle part of a proxy's client id, which has the form NAME/etcd-NUMBER.
const idSuffix = "/etcd-"

// sessions provides the session in which a proxy orders operations. It is safe for concurrent use.
//
// Programs that run at the same time need different client ids, but a grant allows only a few. The proxy therefore
// claims the first id that no other proxy is using, which lets it reuse the id of a proxy that has stopped. In a
// cluster without keys, ids are plentiful, so the proxy uses the client's random id.
type sessions struct {
	client *pbftclient.Client
	name   string
	log    *slog.Logger
	linger time.Duration // linger is longer than any call lasts.

	current atomic.Pointer[pbftclient.Session] // current is nil while the proxy has no id.

	mu       sync.Mutex
	claiming chan struct{} // claiming is closed when the attempt in progress has ended, and is nil if there is none.
	release  func()        // release gives up the id of current.
}

// get returns the current session, and first claims an id if the proxy has none.
func (s *sessions) get(ctx context.Context) (*pbftclient.Session, error) {
	for {
		if session := s.current.Load(); session != nil {
			return session, nil
		}
		s.mu.Lock()
		other := s.claiming
		if other == nil {
			s.claiming = make(chan struct{})
		}
		s.mu.Unlock()
		if other == nil {
			if err := s.claim(ctx); err != nil {
				return nil, err
			}
			continue
		}
		select {
		case <-other:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// claim obtains a client id and a session for it. Only the goroutine that has set s.claiming may call it.
func (s *sessions) claim(ctx context.Context) (err error) {
	var session *pbftclient.Session
	var release func()
	switch {
	case s.current.Load() != nil: // Another goroutine has just succeeded.
	case s.name == "":
		session, err = s.client.Session(s.client.ID())
	default:
		session, release, err = s.client.Claim(ctx, s.name+idSuffix)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if session != nil {
		s.current.Store(session)
		s.release = release
	}
	close(s.claiming)
	s.claiming = nil
	return err
}

// giveUp stops using a session whose request numbers have been used by another program. That can happen if the other
// program has claimed the id while this proxy was cut off from the cluster.
func (s *sessions) giveUp(session *pbftclient.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.release != nil && s.current.CompareAndSwap(session, nil) {
		s.log.Warn("another program uses this proxy's client id, so the proxy claims a new one", "client", session.ID())
		time.AfterFunc(s.linger, s.release) // Other calls may still be using the session.
	}
}
