//go:build !quick

package etcdproxy

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// allMethods returns every method of every service that the proxy registers, even if the method is unsupported, with
// its JSON routes.
func (l *lab) allMethods() map[string][]string {
	server := newProxy(l.t.Context(), l.store(), nil, Options{Config: l.Config}).newGRPCServer()
	defer server.Stop()

	route := regexp.MustCompile(`/v3/[\w/-]+`)
	all := map[string][]string{"/unknown.Service/Method": nil}
	for name := range server.GetServiceInfo() {
		service := must(protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name)))(l.t)
		methods := service.(protoreflect.ServiceDescriptor).Methods()
		for i := range methods.Len() {
			m := methods.Get(i)
			all[fmt.Sprintf("/%s/%s", name, m.Name())] = route.FindAllString(fmt.Sprint(m.Options()), -1)
		}
	}
	return all
}

// answers calls a method in every possible way, and returns the beginning of each answer.
func (r *running) answers(method string, routes []string, token string) map[string]string {
	got := map[string]string{"gRPC": r.overGRPC(method, token)}

	const body = `{"create_request":{}}` // Every method but Watch ignores this field.
	header := http.Header{"Authorization": {token}}
	for _, route := range routes {
		got["WebSocket "+route] = r.overSocket(route, body, header)
		for _, prefix := range []string{"/v3/", "/v3beta/", "/v3alpha/"} {
			path := strings.Replace(route, "/v3/", prefix, 1)
			got["POST "+path] = r.overHTTP(path, body, header)
		}
	}
	return got
}

func (r *running) overGRPC(method, token string) string {
	ctx, cancel := context.WithTimeout(r.with(token), time.Second)
	defer cancel()
	stream := must(r.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method))(r.t)

	// To any other method, this is a request whose first field is empty. RecvMsg reports the errors.
	_ = stream.SendMsg(create(&pb.WatchCreateRequest{}))
	_ = stream.CloseSend()
	var out pb.WatchResponse
	if err := stream.RecvMsg(&out); err != nil {
		return err.Error()
	}
	return out.CancelReason
}

func (r *running) overHTTP(path, body string, header http.Header) string {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
	defer cancel()
	q := must(http.NewRequestWithContext(ctx, http.MethodPost, "http://"+r.addr+path, strings.NewReader(body)))(r.t)
	q.Header, q.Close = header, true

	answer, err := testport.Transport().RoundTrip(q)
	if err != nil {
		return err.Error()
	}
	defer answer.Body.Close()
	line, _ := bufio.NewReader(answer.Body).ReadString('\n')
	return line
}

func TestEveryMethodAndRouteNeedsAToken(t *testing.T) { checkAllMethods(t, false) }

func TestAStrictProxyMakesNoExceptionsForOlderClients(t *testing.T) { checkAllMethods(t, true) }

func checkAllMethods(t *testing.T, strict bool) {
	// Think twice before you add to these lists.
	open := []string{
		"/etcdserverpb.Auth/Authenticate", "/etcdserverpb.Auth/AuthStatus",
		"/grpc.health.v1.Health/Check", "/grpc.health.v1.Health/List", "/grpc.health.v1.Health/Watch",
	}
	var openAfterExpiry []string
	if !strict {
		open = append(open, "/etcdserverpb.Cluster/MemberList")
		openAfterExpiry = append(openAfterExpiry, "/etcdserverpb.Lease/LeaseKeepAlive")
	}

	withKeys(t, 3, func(t *testing.T, l *lab) {
		p, _ := l.startWithUsers(Options{Strict: strict})
		expired := p.logIn("root")
		time.Sleep(2 * tokenTTL)

		all := l.allMethods()
		if routes := slices.Concat(slices.Collect(maps.Values(all))...); len(all) < 50 || len(routes) < 50 {
			t.Fatalf("the test has found only %d methods and %d routes", len(all), len(routes))
		}

		refusal := regexp.MustCompile(noToken + "|" + badToken)
		for _, method := range slices.Sorted(maps.Keys(all)) {
			routes := all[method]
			if strict { // The flag has no effect on how a route reaches its method.
				routes = nil
			}

			// The methods that wait for their turn cannot run on a fake clock, so another test calls them with a token.
			wants := map[string]string{"": noToken, "forged": badToken, expired: badToken}
			if !slices.Contains([]string{"Lock", "Campaign", "Observe"}, filepath.Base(method)) {
				wants[p.logIn("bob")] = ""
			}

			for token, want := range wants {
				if slices.Contains(open, method) || (token == expired && slices.Contains(openAfterExpiry, method)) {
					want = ""
				}
				for way, got := range p.answers(method, routes, token) {
					if refusal.FindString(got) != want {
						t.Errorf("%s by %s with the token %q: got %.200q, want the refusal %q", method, way, token, got, want)
					}
				}
			}
		}
	})
}

// A route that does not lead to a gRPC method checks no token. A mux cannot list its routes, so this test finds them in
// the source.
func TestOnlyProbesBypassTheMethods(t *testing.T) {
	registration := regexp.MustCompile(`\.Handle(?:Func|Path)?\((.+?),`)
	var got []string
	for _, file := range must(filepath.Glob("*.go"))(t) {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, match := range registration.FindAllSubmatch(must(os.ReadFile(file))(t), -1) {
			got = append(got, string(match[1]))
		}
	}

	want := []string{`"/metrics"`, `"GET /version"`, `"GET /health"`, `path`, `path+"/"+name`, `prefix`, `"/v2/"`}
	if !slices.Equal(got, want) {
		t.Errorf("the routes are %s, want %s; add a new one here only if strangers may use it", got, want)
	}

	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, _ := l.startWithUsers(Options{})
		for _, path := range []string{"/metrics", "/version", "/health", "/livez", "/readyz", "/readyz/linearizable_read"} {
			p.want(200, "", path, "")
		}
	})
}
