package gateway

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// coreRefusal describes why the core refused a request. Unary and JSON callers get the code, and session streams get
// the reason.
type coreRefusal struct {
	code   codes.Code
	reason pbftv1.RefusalReason
	text   string
	retry  time.Duration // retry is how long to wait before retrying. Zero means do not retry.
}

// refusalFor translates the core's reason for refusing a request. It need not handle the reasons that apply only to
// messages from peers.
func (s *Server) refusalFor(r consensus.Reason) coreRefusal {
	switch r {
	case consensus.NotReady:
		return coreRefusal{
			code:   codes.Unavailable,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY,
			text:   "the replica is not taking part in ordering at the moment",
			retry:  time.Second,
		}
	case consensus.WindowExceeded:
		return coreRefusal{
			code:   codes.ResourceExhausted,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_WINDOW,
			text: fmt.Sprintf("the client's outstanding request numbers must span less than %d; "+
				"wait for the oldest request to finish", s.config().ClientWindow),
			retry: api.ABatch,
		}
	case consensus.ClientQuota:
		return coreRefusal{
			code:   codes.ResourceExhausted,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA,
			text: "the client has too many requests or bytes waiting (client_window, client_pending_bytes); " +
				"wait for some of them to finish",
			retry: api.ABatch,
		}
	case consensus.Overloaded, consensus.PeerQuota:
		return coreRefusal{
			code:   codes.ResourceExhausted,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED,
			text: "more requests are waiting than the cluster can order in good time, " +
				"or than max_pending and max_pending_bytes allow: try again later",
			retry: s.overloadPause(),
		}
	case consensus.BadSignature:
		return coreRefusal{
			code:   codes.Unauthenticated,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED,
			text:   "the signature does not verify, or the client lacks the right to make this request",
			retry:  0,
		}
	case consensus.NotSupported:
		return coreRefusal{
			code:   codes.Unimplemented,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_INVALID,
			text:   "requests of this kind are not supported",
			retry:  0,
		}
	default:
		return coreRefusal{
			code:   codes.InvalidArgument,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_INVALID,
			text:   "the request is invalid: " + r.String(),
			retry:  0,
		}
	}
}

// err returns the refusal as a gRPC status for unary and JSON callers.
func (d coreRefusal) err() error {
	if d.retry > 0 {
		return api.Later(d.code, d.retry, "%s", d.text)
	}
	return status.Error(d.code, d.text)
}

// errUndecided returns the error for a look-up that has reached no verdict.
func errUndecided(ctx context.Context, err error) error {
	if status.Code(err) == codes.NotFound { // That would pass for a verdict.
		err = errBehind
	}
	return api.Unavailable(ctx, err)
}
