package membership

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// refuseSubject is a handler for Prove that knows no subject.
func refuseSubject(any, context.Context, func(any) error, grpc.UnaryServerInterceptor) (any, error) {
	violations := []*errdetails.BadRequest_FieldViolation{{Field: "subject"}}
	s, _ := status.New(codes.InvalidArgument, "no").WithDetails(&errdetails.BadRequest{FieldViolations: violations})
	return nil, s.Err()
}

func linkTo(t *testing.T, server *grpc.Server) *Link {
	t.Helper()
	listener := testport.Listen(t)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)

	link, err := Dialer{}.Dial(Endpoint{Addrs: []string{listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = link.Close() })
	return link
}

func TestOnlyAMissingFeatureMakesAReplicaTooOld(t *testing.T) {
	server := grpc.NewServer()
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: pbftv1.ClusterService_ServiceDesc.ServiceName,
		Methods:     []grpc.MethodDesc{{MethodName: "Prove", Handler: refuseSubject}},
	}, nil)
	old := linkTo(t, server)
	proxy := linkTo(t, grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
		return status.Error(codes.Unimplemented, "this server is not a replica: ask the replicas themselves")
	})))

	call := func(link *Link, method string) error {
		return link.Invoke(t.Context(), method, new(pbftv1.GetStatusRequest), new(pbftv1.GetStatusResponse))
	}
	prove := func(subject pbftv1.Subject) error {
		_, err := pbftv1.NewClusterServiceClient(old).Prove(t.Context(), &pbftv1.ProveRequest{Subject: subject})
		return err
	}
	follow := func(link *Link) error {
		stream, err := pbftv1.NewFollowServiceClient(link).Follow(t.Context(), new(pbftv1.FollowRequest))
		if err == nil {
			_, err = stream.Recv()
		}
		return err
	}

	for _, test := range []struct {
		name   string
		err    error
		tooOld bool
	}{
		{"a missing service", call(old, pbftv1.RehearsalService_Rehearse_FullMethodName), true},
		{"a missing method", call(old, pbftv1.ClusterService_ListActs_FullMethodName), true},
		{"a missing stream", follow(old), true},
		{"a missing subject", prove(pbftv1.Subject_SUBJECT_DATED_RECEIPT), true},
		{"a subject that needs later rules", prove(pbftv1.Subject_SUBJECT_KEY), false},
		{"a subject that no release has", prove(99), false},
		{"a server of another kind", call(old, pbftv1.AdminService_GetStatus_FullMethodName), false},
		{"a call that a proxy leaves to the replicas", call(proxy, pbftv1.ClusterService_ListActs_FullMethodName), false},
		{"a stream that a proxy leaves to the replicas", follow(proxy), false},
	} {
		if test.err == nil || errors.Is(test.err, ErrTooOld) != test.tooOld {
			t.Errorf("%s: got %v, want an error for which too old is %t", test.name, test.err, test.tooOld)
		}
	}
}
