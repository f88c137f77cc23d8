package gateway

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func TestReflectionListsServicesWithComments(t *testing.T) {
	p := start(t)
	s, err := reflectionv1.NewServerReflectionClient(p.dial(t)).ServerReflectionInfo(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ask := func(r *reflectionv1.ServerReflectionRequest) *reflectionv1.ServerReflectionResponse {
		if err := s.Send(r); err != nil {
			t.Fatal(err)
		}
		out, err := s.Recv()
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	list := ask(&reflectionv1.ServerReflectionRequest{
		MessageRequest: &reflectionv1.ServerReflectionRequest_ListServices{}})
	var names []string
	for _, x := range list.GetListServicesResponse().GetService() {
		names = append(names, x.GetName())
	}
	want := []string{"grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection",
		"grpc.reflection.v1alpha.ServerReflection", "pbft.v1.AccessService", "pbft.v1.AdminService",
		"pbft.v1.BackupService", "pbft.v1.ClientService", "pbft.v1.ClusterService", "pbft.v1.CompatService",
		"pbft.v1.ConfigurationService", "pbft.v1.FollowService", "pbft.v1.HandoverService", "pbft.v1.ProposalService",
		"pbft.v1.ReadService", "pbft.v1.ReceiptService", "pbft.v1.RehearsalService", "pbft.v1.TraceService"}
	slices.Sort(names)
	if !slices.Equal(names, want) {
		t.Errorf("services %q, want %q", names, want)
	}
	file := ask(&reflectionv1.ServerReflectionRequest{
		MessageRequest: &reflectionv1.ServerReflectionRequest_FileContainingSymbol{
			FileContainingSymbol: "pbft.v1.ClientService"}})
	comments := ""
	for _, b := range file.GetFileDescriptorResponse().GetFileDescriptorProto() {
		var fd descriptorpb.FileDescriptorProto
		if err := proto.Unmarshal(b, &fd); err != nil {
			t.Fatal(err)
		}
		for _, l := range fd.GetSourceCodeInfo().GetLocation() {
			comments += l.GetLeadingComments()
		}
	}
	if !strings.Contains(comments, "ClientService orders requests") {
		t.Error("the descriptor has no comments")
	}
}

func TestHealthFollowsReadiness(t *testing.T) {
	p := start(t)
	c := healthv1.NewHealthClient(p.dial(t))
	ctx, _ := patient(t)
	w, err := c.Watch(ctx, &healthv1.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	until := func(want healthv1.HealthCheckResponse_ServingStatus) {
		t.Helper()
		for {
			got, err := w.Recv()
			if err != nil {
				t.Fatal(err)
			}
			if got.GetStatus() == want {
				return
			}
		}
	}
	until(healthv1.HealthCheckResponse_SERVING)
	p.locked(func() { p.ready = errors.New("alone") })
	p.server.Changed()
	until(healthv1.HealthCheckResponse_NOT_SERVING)
	p.locked(func() { p.ready = nil })
	until(healthv1.HealthCheckResponse_SERVING) // The change is noticed even without a call of Changed.
}

func TestAdminLimits(t *testing.T) {
	p := start(t)
	c := pbftv1.NewAdminServiceClient(p.dial(t))
	d, err := c.Dump(t.Context(), &pbftv1.DumpRequest{})
	if err != nil || d.GetNext() != defaultDump {
		t.Errorf("Dump asked the backend for %d bytes, want the default; error: %v", d.GetNext(), err)
	}
	l, err := c.ListLog(t.Context(), &pbftv1.ListLogRequest{From: 5})
	if err != nil || len(l.GetEntries()) != 16 || l.GetEntries()[0].GetHeader().GetN() != 5 {
		t.Errorf("ListLog returned %d entries, want the default number, starting at 5; error: %v", len(l.GetEntries()), err)
	}
	if _, err := c.Dump(t.Context(),
		&pbftv1.DumpRequest{LimitBytes: maxDump + 1}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("Dump with too high a limit: got %v, want InvalidArgument", err)
	}
	if _, err := c.ListLog(t.Context(),
		&pbftv1.ListLogRequest{Limit: 256 + 1}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("ListLog with too high a limit: got %v, want InvalidArgument", err)
	}
	s, err := c.GetStatus(t.Context(), &pbftv1.GetStatusRequest{})
	if err != nil || s.GetIndex() != 2 {
		t.Errorf("got the status %v, %v; want that of replica 2", s, err)
	}
	if !slices.IsSortedFunc(s.GetCounters(),
		func(a, b *pbftv1.Counter) int { return strings.Compare(a.GetName(), b.GetName()) }) {
		t.Errorf("counters are not sorted: %v", s.GetCounters())
	}
}

func TestOrderOverGRPC(t *testing.T) {
	p := start(t)
	c := pbftv1.NewCompatServiceClient(p.dial(t))
	out, err := c.Order(t.Context(), &pbftv1.OrderRequest{Id: []uint64{1, 2}, Data: proto.String("x")})
	if err != nil || out.GetResult() != "1:x" || out.GetStatus() != "OK" {
		t.Errorf("got %v, %v; want OK with the result 1:x", out, err)
	}
	if _, err := c.Order(t.Context(), &pbftv1.OrderRequest{}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("an empty request: got %v, want InvalidArgument", err)
	}
}

func TestAStopEndsABackup(t *testing.T) {
	p := start(t)
	s, err := pbftv1.NewBackupServiceClient(p.dial(t)).ReadBackup(t.Context(), &pbftv1.ReadBackupRequest{N: 1})
	if err != nil {
		t.Fatal(err)
	}
	if part, err := s.Recv(); err != nil || len(part.GetData()) == 0 {
		t.Fatalf("the first part has %d bytes, want some data; error: %v", len(part.GetData()), err)
	}
	p.server.port.EndCalls()
	if _, err := s.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("got %v, want an error that the replica cannot answer now", err)
	}
}
