package pbftclient

import (
	"fmt"
	"sync"

	"github.com/pbft-go/pbft/internal/request"
)

// Borrow returns a session of a client id that lasts only until release is called. It is for
// programs that act for many client ids, whose sessions from Client.Session would pile up here and
// at the replicas. Callers that borrow the same id at the same time share one session. All calls on
// the session must have ended before it is released.
func (c *Client) Borrow(id string) (s *Session, release func(), err error) {
	if err := request.CheckClient(id); err != nil {
		return nil, nil, fmt.Errorf("pbftclient: %w", err)
	}
	// Any random number will do for the session, as long as it is the same for all borrowers.
	s, err = c.openSingle(id, c.spread, request.KindOperation)
	if err != nil {
		return nil, nil, err
	}
	return s, sync.OnceFunc(func() { c.closeSingle(s) }), nil
}
