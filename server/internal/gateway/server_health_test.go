package gateway

import (
	"errors"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
)

// The v1alpha reflection service has the same messages as v1, under a different name.
func TestOldToolsFindTheServices(t *testing.T) {
	p := start(t)
	desc := grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
	s, err := p.dial(t).NewStream(t.Context(), &desc, "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo")
	if err != nil {
		t.Fatal(err)
	}
	ask := &reflectionv1.ServerReflectionRequest{
		MessageRequest: &reflectionv1.ServerReflectionRequest_FileContainingSymbol{
			FileContainingSymbol: "pbft.v1.ClientService",
		},
	}
	if err := s.SendMsg(ask); err != nil {
		t.Fatal(err)
	}
	var out reflectionv1.ServerReflectionResponse
	if err := s.RecvMsg(&out); err != nil || len(out.GetFileDescriptorResponse().GetFileDescriptorProto()) == 0 {
		t.Errorf("got %v, %v; want a file descriptor", &out, err)
	}
}

func TestHealthOfOneService(t *testing.T) {
	p := start(t)
	c := healthv1.NewHealthClient(p.dial(t))
	ctx, _ := patient(t)
	w, err := c.Watch(ctx, &healthv1.HealthCheckRequest{Service: "pbft.v1.ClientService"})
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
	// The services change one after another.
	if w, err = c.Watch(ctx, &healthv1.HealthCheckRequest{Service: "pbft.v1.CompatService"}); err != nil {
		t.Fatal(err)
	}
	until(healthv1.HealthCheckResponse_NOT_SERVING)
	for name, want := range map[string]healthv1.HealthCheckResponse_ServingStatus{
		"pbft.v1.CompatService": healthv1.HealthCheckResponse_NOT_SERVING,
		"pbft.v1.ReadService":   healthv1.HealthCheckResponse_NOT_SERVING,
		"pbft.v1.FollowService": healthv1.HealthCheckResponse_NOT_SERVING,
		"pbft.v1.AdminService":  healthv1.HealthCheckResponse_SERVING, // It can say why the others are not ready.
	} {
		if out, err := c.Check(t.Context(), &healthv1.HealthCheckRequest{Service: name}); err != nil ||
			out.GetStatus() != want {
			t.Errorf("%s: got %v, %v; want only the admin service to be serving", name, out, err)
		}
	}
	if _, err := c.Check(t.Context(), &healthv1.HealthCheckRequest{Service: "x"}); status.Code(err) != codes.NotFound {
		t.Errorf("an unknown service: got %v, want NotFound", err)
	}
}
