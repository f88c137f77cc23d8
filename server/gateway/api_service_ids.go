package gateway

import (
	"context"
	"strings"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// serviceIDs returns the advice for a process that looks for a client id of its own, and so asks about NAME/~1. The
// caller may see that id, and thus all ids of its name. There is no advice for any other question.
func (s *Server) serviceIDs(ctx context.Context, in *pbftv1.ProveRequest) *pbftv1.ServiceIds {
	name, rest, _ := strings.Cut(string(in.GetOp()), "/")
	if in.GetSubject() != pbftv1.Subject_SUBJECT_PROGRESS || rest != "~1" || !s.ordersReads() {
		return nil
	}

	ids, err := s.backend.ServiceIDs(ctx, name)
	if err != nil { // The answer is valid without it.
		return nil
	}
	return &pbftv1.ServiceIds{Idle: ids.Idle, Busy: ids.Busy, Creatable: ids.Creatable}
}
