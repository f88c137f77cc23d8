package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	reflection "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/pbft-go/pbft/docs"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func TestOpenAPIDescribesEveryRoute(t *testing.T) {
	var document struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal(docs.OpenAPI(), &document); err != nil {
		t.Fatal(err)
	}
	for path, rt := range start(t, Options{}).newHTTPHandler().routes {
		if document.Paths[path][strings.ToLower(rt.method)] == nil {
			t.Errorf("%s %s is not described; add it to tools/openapi/additions.json", rt.method, path)
		}
	}
}

// subset leaves out methods before, between and after those that it lists, so that their positions change.
var subset = Options{
	Methods: []string{
		pbftv1.ClientService_Submit_FullMethodName, pbftv1.ClientService_GetOutcome_FullMethodName,
		pbftv1.ClusterService_Prove_FullMethodName, pbftv1.ClusterService_ListEntries_FullMethodName,
		pbftv1.CompatService_Order_FullMethodName, pbftv1.FollowService_Follow_FullMethodName,
	},
	Unserved: func(what string) error { return status.Errorf(codes.Unimplemented, "%s is served elsewhere", what) },
}

// ask puts one question to the reflection service.
func (p *port) ask(t *testing.T, q *reflection.ServerReflectionRequest) *reflection.ServerReflectionResponse {
	t.Helper()
	stream, err := reflection.NewServerReflectionClient(p.conn).ServerReflectionInfo(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(stream.Send(q), stream.CloseSend()); err != nil {
		t.Fatal(err)
	}

	out, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// describedMethods returns the comment of each of the project's methods that reflection lists.
func (p *port) describedMethods(t *testing.T) map[string]string {
	t.Helper()
	comments := map[string]string{}
	list := p.ask(t, &reflection.ServerReflectionRequest{
		MessageRequest: &reflection.ServerReflectionRequest_ListServices{},
	})
	for _, listed := range list.GetListServicesResponse().GetService() {
		name := protoreflect.FullName(listed.GetName())
		if name.Parent() != "pbft.v1" {
			continue
		}

		found := p.ask(t, &reflection.ServerReflectionRequest{
			MessageRequest: &reflection.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: string(name)},
		})
		var encoded descriptorpb.FileDescriptorProto
		if err := proto.Unmarshal(found.GetFileDescriptorResponse().GetFileDescriptorProto()[0], &encoded); err != nil {
			t.Fatal(err)
		}
		file, err := protodesc.NewFile(&encoded, protoregistry.GlobalFiles)
		if err != nil {
			t.Fatal(err)
		}

		methods := file.Services().ByName(name.Name()).Methods()
		if methods.Len() == 0 {
			t.Errorf("%s is listed, but has no methods", name)
		}
		for i := range methods.Len() {
			m := methods.Get(i)
			comments[fmt.Sprintf("/%s/%s", name, m.Name())] = file.SourceLocations().ByDescriptor(m).LeadingComments
		}
	}
	return comments
}

func TestReflectionDescribesOnlyTheServedMethods(t *testing.T) {
	all := start(t, Options{}).describedMethods(t)
	got := start(t, subset).describedMethods(t)
	if len(got) != len(subset.Methods) {
		t.Errorf("got the methods %q, want %q", slices.Sorted(maps.Keys(got)), subset.Methods)
	}

	for _, method := range subset.Methods {
		if got[method] == "" || got[method] != all[method] {
			t.Errorf("%s has the comment %q, want %q", method, got[method], all[method])
		}
	}
}

func TestOpenAPIDescribesOnlyTheServedRoutes(t *testing.T) {
	var document struct{ Paths map[string]any }
	if err := json.Unmarshal([]byte(start(t, subset).send(t, "GET", "/openapi.json", "").body), &document); err != nil {
		t.Fatal(err)
	}

	want := []string{
		"/", "/healthz", "/metrics", "/openapi.json", "/readyz", "/request", "/v1/clients/{client}/outcomes/{number}",
		"/v1/entries", "/v1/follow/changes", "/v1/follow/events", "/v1/follow/log", "/v1/prove", "/v1/submit",
	}
	if got := slices.Sorted(maps.Keys(document.Paths)); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestTheOtherMethodsAndRoutesSayThatTheyAreUnserved(t *testing.T) {
	p := start(t, subset)
	for _, method := range []string{
		pbftv1.ClientService_GetClientInfo_FullMethodName, pbftv1.ClientService_Session_FullMethodName,
		pbftv1.ReadService_Read_FullMethodName, pbftv1.AdminService_GetStatus_FullMethodName,
	} {
		err := p.conn.Invoke(t.Context(), method, new(pbftv1.GetStatusRequest), new(pbftv1.GetStatusResponse))
		if !errors.Is(err, subset.Unserved(method)) {
			t.Errorf("%s: got %v", method, err)
		}
	}

	for _, path := range []string{"/v1/status", "/v1/clients/c", "/v1/read", "/v1/mirror", "/v1/history"} {
		a := p.send(t, "GET", path, "")
		if a.status != http.StatusNotImplemented || !strings.Contains(a.body, path+" is served elsewhere") {
			t.Errorf("%s: got %d %s", path, a.status, a.body)
		}
	}
	if a := p.send(t, "POST", "/v1/submit", "{}"); a.status != http.StatusOK {
		t.Errorf("a route that is served: got %d %s", a.status, a.body)
	}
}
