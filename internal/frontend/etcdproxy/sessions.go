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
// Clients that run at the same time need different client ids, but a grant allows only a few. The proxy therefore
// claims the first id that no other proxy is using, which lets it reuse the id of a proxy that has stopped. In a
// cluster without keys, ids are plentiful, so the proxy uses the client's random id.
type sessions struct {
	client *pbftclient.Client
	name   string
	log    *slog.Logger
	linger time.Duration // linger is longer than any call lasts.

	current atomic.Pointer[pbftclient.Session] // current is nil while the proxy has no id.

	claiming chan struct{} // claiming is a semaphore that lets one goroutine at a time claim an id.

	mu      sync.Mutex
	release func() // release gives up the id of current.
}

// get returns the current session, and first claims an id if the proxy has none.
func (s *sessions) get(ctx context.Context) (session *pbftclient.Session, err error) {
	if session = s.current.Load(); session != nil {
		return session, nil
	}

	select {
	case s.claiming <- struct{}{}:
		defer func() { <-s.claiming }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if session = s.current.Load(); session != nil { // Another goroutine has just succeeded.
		return session, nil
	}

	var release func()
	if s.name == "" {
		session, err = s.client.Session(s.client.ID())
	} else {
		session, release, err = s.client.Claim(ctx, s.name+idSuffix)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.current.Store(session)
	s.release = release
	return session, err
}

// giveUp stops using a session whose request numbers have been used by another process. That can happen if the other
// process has claimed the id while this proxy was cut off from the cluster.
func (s *sessions) giveUp(session *pbftclient.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.release == nil { // Only a claimed id can be exchanged for another.
		return
	}

	// Many calls may fail at once, and only the first must release the id.
	if s.current.CompareAndSwap(session, nil) {
		s.log.Warn("another process uses this proxy's client id, so the proxy claims a new one", "client", session.ID())
		time.AfterFunc(s.linger, s.release) // Other calls may still be using the session.
	}
}
