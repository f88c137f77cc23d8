package gateway

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// The fake has only the methods of the released Backend, and Follow. All other tests show that those still work.
func TestAPlainBackendAnswersUnimplementedWhereOnlyAReplicaCan(t *testing.T) {
	conn, ctx := start(t).dial(t), t.Context()
	handover, rehearsal := pbftv1.NewHandoverServiceClient(conn), pbftv1.NewRehearsalServiceClient(conn)
	want := func(_ any, err error) {
		t.Helper()
		if status.Code(err) != codes.Unimplemented {
			t.Errorf("got %v, want UNIMPLEMENTED", err)
		}
	}
	want(pbftv1.NewProposalServiceClient(conn).ListProposals(ctx, &pbftv1.ListProposalsRequest{}))
	want(pbftv1.NewTraceServiceClient(conn).GetTrace(ctx, &pbftv1.GetTraceRequest{}))
	want(handover.GetPrimary(ctx, &pbftv1.GetPrimaryRequest{}))
	want(handover.HandOver(ctx, &pbftv1.HandOverRequest{}))
	want(rehearsal.Rehearse(ctx, &pbftv1.RehearseRequest{}))
	want(rehearsal.RehearseHandOver(ctx, &pbftv1.RehearseHandOverRequest{}))
}
