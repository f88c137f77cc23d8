//go:build !quick

package proxy

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/pbft-go/pbft/docs"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const (
	secret    = "0123456789abcdef0123456789abcdef"
	asApp     = "Bearer app:" + secret
	ownOrigin = "https://app.example.com"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func listUsers(t *testing.T, file string, names ...string) {
	hash, err := bcrypt.GenerateFromPassword([]byte(secret), bcrypt.MinCost)
	check(t, err)

	var text []byte
	for _, name := range names {
		text = fmt.Appendf(text, "%s:%s\n", name, hash)
	}
	check(t, os.WriteFile(file, text, 0o600))
}

// requireUsers gives a proxy the users app and other, and returns their file.
func requireUsers(t *testing.T, o *Options) (file string) {
	file = filepath.Join(t.TempDir(), "users")
	listUsers(t, file, "app", "other")

	var err error
	o.Users, err = users.Load(file, time.Minute)
	check(t, err)
	o.Origins = []string{ownOrigin}
	return file
}

func withUsers(t *testing.T, test func(t *testing.T, r *running, file string)) {
	var file string
	runProxy(t, setUp{adjust: func(t *testing.T, o *Options) { file = requireUsers(t, o) }},
		func(t *testing.T, r *running) { test(t, r, file) })
}

// send makes a JSON call with the given names and values of headers.
func (r *running) send(t *testing.T, method, path, body string, header ...string) *http.Response {
	t.Helper()
	request, err := http.NewRequest(method, "http://"+r.addr+path, strings.NewReader(body))
	check(t, err)
	for pair := range slices.Chunk(header, 2) {
		request.Header.Add(pair[0], pair[1])
	}
	request.Host = request.Header.Get("Host")

	response, err := testport.Transport().RoundTrip(request)
	check(t, err)
	t.Cleanup(func() { response.Body.Close() })
	return response
}

// statusOf is like send, but returns only the status.
func (r *running) statusOf(t *testing.T, method, path, body string, header ...string) int {
	t.Helper()
	response := r.send(t, method, path, body, header...)
	defer response.Body.Close()
	return response.StatusCode
}

func authorised(ctx context.Context, header string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", header)
}

// Another test makes sure that the document for OpenAPI has every route.
func TestOnlyTheProbesAndPreflightsOfAllRoutesAreOpen(t *testing.T) {
	var document struct{ Paths map[string]any }
	check(t, json.Unmarshal(docs.OpenAPI(), &document))
	if document.Paths["/request"] == nil || document.Paths["/metrics"] == nil {
		t.Fatalf("the document has only the routes %v", document.Paths)
	}
	document.Paths["/readyz/../v1/log"] = nil
	document.Paths["/unknown"] = nil

	withUsers(t, func(t *testing.T, r *running, _ string) {
		for route := range document.Paths {
			path := strings.NewReplacer("{client}", "7", "{number}", "1").Replace(route)
			for _, method := range []string{"GET", "HEAD", "POST", "PUT", "OPTIONS"} {
				want := http.StatusUnauthorized
				if (path == "/healthz" || path == "/readyz") && (method == "GET" || method == "HEAD") {
					want = http.StatusOK
				}

				for _, header := range [][]string{nil, {"Authorization", "Bearer app:wrong"}} {
					if got := r.statusOf(t, method, path, "", header...); got != want {
						t.Errorf("%s %s with %q: got %d, want %d", method, path, header, got, want)
					}
				}
			}

			if got := r.statusOf(t, "HEAD", path, "", "Authorization", asApp); got == http.StatusUnauthorized {
				t.Errorf("%s refuses a user", path)
			}
			if got := r.statusOf(t, "OPTIONS", path, "", "Origin", ownOrigin); got != 204 && got != 404 {
				t.Errorf("a preflight for %s got %d", path, got)
			}
			if got := r.statusOf(t, "OPTIONS", path, "", "Origin", "https://other.example"); got != http.StatusForbidden {
				t.Errorf("another site's preflight for %s got %d", path, got)
			}
		}
	})
}

// methods returns the full names of all gRPC methods that the proxy serves.
func (r *running) methods(t *testing.T) (all []string) {
	stream, err := reflectionv1.NewServerReflectionClient(r.conn).ServerReflectionInfo(authorised(t.Context(), asApp))
	check(t, err)
	list := &reflectionv1.ServerReflectionRequest_ListServices{}
	check(t, stream.Send(&reflectionv1.ServerReflectionRequest{MessageRequest: list}))
	answer, err := stream.Recv()
	check(t, err)
	check(t, stream.CloseSend())

	for _, listed := range answer.GetListServicesResponse().GetService() {
		found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(listed.GetName()))
		check(t, err)
		methods := found.(protoreflect.ServiceDescriptor).Methods()
		for i := range methods.Len() {
			all = append(all, fmt.Sprintf("/%s/%s", listed.GetName(), methods.Get(i).Name()))
		}
	}
	return all
}

func TestOnlyTheHealthServiceOfAllGRPCMethodsIsOpen(t *testing.T) {
	withUsers(t, func(t *testing.T, r *running, _ string) {
		methods := r.methods(t)
		if !slices.Contains(methods, reflectionv1.ServerReflection_ServerReflectionInfo_FullMethodName) {
			t.Fatalf("found only the methods %q", methods)
		}

		// The last header takes a new connection through the relay, as the call of an ingress.
		for _, header := range [][]string{nil, {"authorization", "Bearer app:wrong"}, {"x-forwarded-for", "192.0.2.1"}} {
			conn := dial(t, r.addr)
			for _, method := range append(methods, "/pbft.v1.Unknown/Method") {
				want := codes.Unauthenticated
				if strings.HasPrefix(method, "/grpc.health.v1.Health/") {
					want = codes.OK
				}

				ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(t.Context(), header...))
				stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
				check(t, err)
				_ = stream.SendMsg(new(emptypb.Empty)) // The status comes with the response.
				if err := stream.RecvMsg(new(emptypb.Empty)); status.Code(err) != want {
					t.Errorf("%s with %q: got %v, want %v", method, header, err, want)
				}
				cancel()
			}
			conn.Close()
		}
	})
}

func TestAUserMayCallUnderAnyNameButNotThroughAnotherSitesPage(t *testing.T) {
	withUsers(t, func(t *testing.T, r *running, _ string) {
		basic := "Basic " + base64.StdEncoding.EncodeToString([]byte("other:"+secret))
		for _, c := range []struct {
			want   int
			header []string
		}{
			{200, []string{"Authorization", asApp}},
			{200, []string{"Authorization", basic, "Host", "proxy.example"}},
			{200, []string{"Authorization", basic, "Origin", ownOrigin}},
			{200, []string{"Authorization", basic, "Host", "app.example.com", "Sec-Fetch-Site", "same-origin"}},
			{401, []string{"Authorization", "Bearer " + secret}},
			{401, []string{"Authorization", "Digest app:" + secret}},
			{401, []string{"Origin", ownOrigin}},
			{403, []string{"Authorization", basic, "Origin", "https://other.example"}},
			{403, []string{"Authorization", basic, "Host", "rebound.example", "Sec-Fetch-Site", "same-origin"}},
			{403, []string{"Authorization", basic, "User-Agent", "pbft"}},
		} {
			// The users share their idempotency keys.
			response := r.send(t, "POST", "/request", `{"data":"a","idempotency_key":"k"}`, c.header...)
			text, _ := io.ReadAll(response.Body)
			challenged := strings.HasPrefix(response.Header.Get("WWW-Authenticate"), "Basic ")
			repeated := strings.Contains(string(text), `"repeated":true`)
			if response.StatusCode != c.want || challenged != (c.want == 401) ||
				repeated != (c.want == 200 && c.header[1] == basic) {
				t.Errorf("with %q: got %s %v %s, want %d", c.header, response.Status, response.Header, text, c.want)
			}
		}
	})
}

func TestTheStreamsOfARemovedUserEnd(t *testing.T) {
	withUsers(t, func(t *testing.T, r *running, file string) {
		ctx := authorised(t.Context(), asApp)
		feed, err := pbftv1.NewFollowServiceClient(r.conn).Follow(ctx, &pbftv1.FollowRequest{})
		check(t, err)

		reflection, err := reflectionv1.NewServerReflectionClient(r.conn).ServerReflectionInfo(ctx)
		check(t, err)
		lines := r.send(t, "GET", "/v1/follow/log", "", "Authorization", asApp)
		others := r.send(t, "GET", "/v1/follow/log", "", "Authorization", "Bearer other:"+secret)

		withheld, err := r.conn.NewStream(ctx, &grpc.StreamDesc{}, pbftv1.ClientService_Submit_FullMethodName)
		check(t, err)
		time.Sleep(time.Second)

		listUsers(t, file, "other")
		for i, stream := range []grpc.ClientStream{feed, reflection} {
			for err = nil; err == nil; {
				err = stream.RecvMsg(new(emptypb.Empty))
			}
			if status.Code(err) != codes.Unauthenticated {
				t.Errorf("stream %d ended with %v", i, err)
			}
		}
		check(t, withheld.SendMsg(&pbftv1.SubmitRequest{Op: []byte("withheld")}))
		if err := withheld.RecvMsg(new(emptypb.Empty)); status.Code(err) != codes.Unauthenticated {
			t.Errorf("a call that was begun in advance ended with %v", err)
		}
		if text, _ := io.ReadAll(lines.Body); !strings.Contains(string(text), `"code":"UNAUTHENTICATED"`) {
			t.Errorf("the feed in JSON ended with %s", text)
		}

		if got := r.statusOf(t, "POST", "/request", `{"data":"a"}`, "Authorization", asApp); got != 401 {
			t.Errorf("the removed user got %d", got)
		}
		r.statusOf(t, "POST", "/request", `{"data":"last"}`, "Authorization", "Bearer other:"+secret)
		var entry struct{ Op string }
		for entries := json.NewDecoder(others.Body); entry.Op != "last"; {
			check(t, entries.Decode(&entry))
		}
	})
}
