package gateway

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// checkSigned validates a group if clients have keys. It checks everything except the signature itself. known is the
// batch as of which the client's rights were checked.
func (s *Server) checkSigned(ctx context.Context, g *request.GroupView) (known uint64, err error) {
	if s.auth == nil {
		return 0, nil
	}

	limits := message.Limits{
		Signed: true, Programs: s.runsPrograms(), OrderedReads: s.ordersReads(), IdempotencyKeys: s.honoursKeys(),
	}
	if err := limits.CheckGroup(g); err != nil {
		return 0, err
	}

	known, err = s.auth.Admits(g)
	if err != nil {
		return known, err
	}
	return known, s.checkID(ctx, g)
}

// checkID refuses a group that exceeds a quota of client ids, or with which a holder of the admin right would take ids
// or numbers from the administrators. It returns UNAVAILABLE if it cannot tell.
func (s *Server) checkID(ctx context.Context, g *request.GroupView) error {
	id := string(g.Client)
	most, full := s.auth.Full(id)
	full = full && id != request.OwnerOf(id)
	byHolder := request.NameOf(id) == request.AdminClient && !s.holderOf(g.Signer()).listed()

	// Most groups can be accepted without consulting the client table. A key may revoke itself even if no ids are left.
	_, _, revokesItself := g.SelfRevocation()
	if revokesItself || (!full && !byHolder) {
		return nil
	}

	switch _, next, _, err := s.backend.ClientInfo(ctx, id); {
	case err != nil:
		return later(codes.Unavailable, time.Second, "the replica cannot look up client %q now: %v", id, err)
	case full && next == 0:
		// Nothing has been executed under this id, so it would be a new one.
		return tooManyIDs(id, most)
	case byHolder:
		return s.auth.CheckHolder(g, next, s.config().ClientWindow)
	}
	return nil
}

// tooManyIDs returns the error for a new client id whose owner has used up its quota.
func tooManyIDs(id string, most int) error {
	remedy := "use an id that exists (in Python or TypeScript, set the option service instead of a client id), " +
		"give one back (pbft ids, pbft retire), or ask an administrator for more (pbft grant NAME --update --ids N)"
	if request.NameOf(id) == request.AdminClient {
		remedy = "reuse one of them, or grant the client a name of its own (pbft grant)"
	}
	return fmt.Errorf("client id %q is one too many: %q has reached its limit of client ids, which is %d; %s",
		id, request.OwnerOf(id), most, remedy)
}

// Checking a bad signature costs as much as checking an honest request. The error response is therefore delayed, which
// limits how many bad signatures a client can send.
const (
	answerLate = 50 * time.Millisecond
	maxLate    = 16 // maxLate bounds the concurrent delays. Further responses wait for a free slot.
)

// verify returns nil if every group is validly signed by the key that the group names.
func (s *Server) verify(ctx context.Context, groups []request.GroupView) error {
	err := s.auth.Verify(groups)
	if err != nil && wait.Send(ctx, s.late, struct{}{}) == nil {
		wait.Sleep(ctx, answerLate)
		<-s.late
	}
	return err
}
