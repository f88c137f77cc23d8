package pbftclient

import (
	"fmt"
	"sync"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Borrow returns a temporary session for a client id, which stays open until release is called. It is meant for
// programs that act on behalf of many client ids, because sessions from [Client.Session] are never closed and
// would accumulate both in the client and in the replicas.
//
// Callers that borrow the same id at the same time share one session. All of a borrower's calls on the session
// must have ended before it calls release.
func (c *Client) Borrow(id string) (s *Session, release func(), err error) {
	if err := request.CheckClient(id); err != nil {
		return nil, nil, fmt.Errorf("pbftclient: %w", err)
	}

	// Any random session number will do, as long as all borrowers use the same one.
	s, err = c.openTemporary(id, c.spread, request.KindOperation)
	if err != nil {
		return nil, nil, err
	}
	return s, sync.OnceFunc(func() { c.closeTemporary(s) }), nil
}
