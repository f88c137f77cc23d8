package etcdproxy

import (
	"context"
	"log/slog"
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
	name   string
	log    *slog.Logger
	linger time.Duration // linger is longer than any call lasts.

	current atomic.Pointer[claim] // current is nil while the proxy has no id.

	claiming chan struct{} // claiming is a semaphore that lets one goroutine at a time claim an id.
}

// A claim is the session of a client id.
type claim struct {
	client  *pbftclient.Client
	session *pbftclient.Session
	release func() // release gives up the id. It is nil if clients have no keys.
}

// held returns the current session if it belongs to client, and otherwise nil. A claim ends with its client.
func (s *sessions) held(client *pbftclient.Client) *pbftclient.Session {
	if c := s.current.Load(); c != nil && c.client == client {
		return c.session
	}
	return nil
}

// get returns the session of a client, and first claims an id if it has none.
func (s *sessions) get(ctx context.Context, client *pbftclient.Client) (_ *pbftclient.Session, err error) {
	if session := s.held(client); session != nil {
		return session, nil
	}

	select {
	case s.claiming <- struct{}{}:
		defer func() { <-s.claiming }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if session := s.held(client); session != nil { // Another goroutine has just succeeded.
		return session, nil
	}

	c := &claim{client: client}
	if s.name == "" {
		c.session, err = client.Session(client.ID())
	} else {
		c.session, c.release, err = client.Claim(ctx, s.name+idSuffix)
	}
	if err != nil {
		return nil, err
	}

	s.current.Store(c)
	return c.session, nil
}

// giveUp stops using a session whose request numbers have been used by another process. That can happen if the other
// process has claimed the id while this proxy was cut off from the cluster.
func (s *sessions) giveUp(session *pbftclient.Session) {
	c := s.current.Load()
	if c == nil || c.session != session || c.release == nil { // Only a claimed id can be exchanged for another.
		return
	}

	// Many calls may fail at once, and only the first must release the id.
	if s.current.CompareAndSwap(c, nil) {
		s.log.Warn("another process uses this proxy's client id, so the proxy claims a new one", "client", session.ID())
		time.AfterFunc(s.linger, c.release) // Other calls may still be using the session.
	}
}
