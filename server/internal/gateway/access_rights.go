package gateway

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// checkSigned validates a group if clients have keys. It checks everything except the signature itself. known is the
// batch as of which the client's rights were checked.
func (s *Server) checkSigned(ctx context.Context, g *request.GroupView) (known uint64, err error) {
	if s.auth == nil {
		return 0, nil
	}

	limits := message.Limits{
		Signed: true, Programs: s.runsPrograms(), OrderedReads: s.ordersReads(), IdempotencyKeys: s.port.HonoursKeys(),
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
		return api.Later(codes.Unavailable, time.Second, "the replica cannot look up client %q now: %v", id, err)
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
	remedy := "use an id that exists (in Python or TypeScript, leave out the client id), " +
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

// maySeeWritesNow returns nil if the caller may see who has written what. The right history shows all operations, and
// thus all writes of kv. Those of a program are raw entries, which also need the right to mirror them.
func (s *Server) maySeeWritesNow(ctx context.Context) error {
	err := s.mayNow(ctx, request.RightHistory)
	if s.backend.RunsKV() {
		return err
	}
	if err != nil {
		refusal := status.Convert(err)
		return status.Error(refusal.Code(), request.AlsoAdd(refusal.Message(), request.RightBackup))
	}
	return s.mayNow(ctx, request.RightBackup)
}

// maySeeWrites is like maySeeWritesNow, but catches up before it refuses.
func (s *Server) maySeeWrites(ctx context.Context) error {
	return s.recheckCaller(ctx, func() error { return s.maySeeWritesNow(ctx) })
}

// mayAskWrites is like mayAsk, for SUBJECT_WRITES.
func (s *Server) mayAskWrites(ctx context.Context, in *pbftv1.ProveRequest) error {
	if _, err := signedanswer.ParseWritesQuery(in.GetOp()); err != nil {
		return api.Invalid("op", "%v", err)
	}
	return s.maySeeWrites(ctx)
}

// rightToMirror returns the rights, any one of which lets a caller have entries and changes. Those bypass the
// application's checks of its readers, as a backup does, but kv has no such checks. Its readers must not see the
// changes from before their grants, whose dates the replica takes from the audit trail.
func (s *Server) rightToMirror() request.Rights {
	if s.backend.RunsKV() && s.config().RulesVersion >= rules.AuditSince {
		return request.RightQuery | request.RightBackup
	}
	return request.RightBackup
}
