//go:build !quick

package etcdproxy

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// rootAndBob returns a file in which root's line is as listUsers writes it, and bob has a new hash of a password.
func rootAndBob(t *testing.T, password string) []byte {
	hash := must(bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost))(t)
	return fmt.Appendf(nil, "root:%s\nbob:%s\n", greenHash, hash)
}

func rewrite(t *testing.T, file string, text []byte) {
	must(0, os.WriteFile(file, text, 0o600))(t)
	time.Sleep(2 * time.Second)
}

func TestKeepAlivesOnAnOpenStreamProlongTheToken(t *testing.T) {
	withKeys(t, 3, func(t *testing.T, l *lab) {
		issuer, _ := l.startWithUsers(Options{})
		p, _ := l.startWithUsers(Options{})
		overGRPC, overJSON := issuer.logIn("root"), issuer.logIn("bob")
		must(p.LeaseGrant(p.with(overGRPC), &pb.LeaseGrantRequest{ID: 7, TTL: 600}))(t)
		stream := must(p.LeaseKeepAlive(p.with(overGRPC)))(t)

		body, requests := io.Pipe()
		defer func() { _ = requests.Close() }()
		q := must(http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+p.addr+"/v3/lease/keepalive",
			io.MultiReader(strings.NewReader(`{"ID":7}`), body)))(t)
		q.Header.Set("Authorization", overJSON)
		response := must(testport.Transport().RoundTrip(q))(t)
		defer response.Body.Close()
		answers := bufio.NewReader(response.Body)
		must(answers.ReadString('\n'))(t)

		renew := func() {
			must(0, stream.Send(&pb.LeaseKeepAliveRequest{ID: 7}))(t)
			must(stream.Recv())(t)
			must(io.WriteString(requests, `{"ID":7}`))(t)
			if got := must(answers.ReadString('\n'))(t); !strings.Contains(got, `"TTL":"600"`) {
				t.Fatalf("a keep-alive got the answer %s", got)
			}
		}
		for range 6 {
			time.Sleep(tokenTTL / 2)
			renew()
		}
		for _, token := range []string{overGRPC, overJSON} {
			p.want(200, "revision", "/v3/kv/put", `{"key":"aw=="}`, "Authorization", token)
		}

		// The streams outlast the tokens, but do not bring them back.
		time.Sleep(2 * tokenTTL)
		renew()
		for _, token := range []string{overGRPC, overJSON} {
			p.want(401, badToken, "/v3/kv/put", `{"key":"aw=="}`, "Authorization", token)
		}
	})
}

func TestCallersThatLogInOnceDoNotNoticeANewSalt(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, file := l.startWithUsers(Options{})
		bob := p.logIn("bob")
		watch := p.watch(p.with(bob), &pb.WatchCreateRequest{Key: []byte("k")})
		events := bufio.NewReader(p.send("/v3/watch", `{"create_request":{"key":"aw=="}}`, "Authorization", bob).Body)
		must(events.ReadString('\n'))(t)

		rewrite(t, file, nil)
		rewrite(t, file, rootAndBob(t, "green"))
		revision := must(p.Put(p.with(bob), &pb.PutRequest{Key: []byte("k")}))(t).Header.Revision
		wantRevisions(t, watch, revision, revision)

		rewrite(t, file, rootAndBob(t, "blue"))
		for _, want := range []string{`"events"`, badToken} {
			if got, _ := events.ReadString('\n'); !strings.Contains(got, want) {
				t.Errorf("the JSON watch sent %s, want %s", got, want)
			}
		}
		p.want(401, badToken, "/v3/lease/keepalive", `{"ID":7}`, "Authorization", bob)
	})
}

// Patroni gives up its database's lock if a keep-alive is refused, instead of logging in again.
func TestATokenInDoubtCanOnlyRenewLeases(t *testing.T) {
	withKeys(t, 3, func(t *testing.T, l *lab) {
		issuer, _ := l.startWithUsers(Options{})
		p, file := l.startWithUsers(Options{})
		bob := p.with(issuer.logIn("bob"))
		must(p.LeaseGrant(bob, &pb.LeaseGrantRequest{ID: 7, TTL: 600}))(t)

		rewrite(t, file, rootAndBob(t, "blue"))
		wantError(t, errorOf(p.Range(bob, &pb.RangeRequest{Key: []byte("k")})), codes.Unauthenticated, badToken)
		stream := must(p.LeaseKeepAlive(bob))(t)
		must(0, stream.Send(&pb.LeaseKeepAliveRequest{ID: 7}))(t)
		must(stream.Recv())(t)

		p.want(200, "token", "/v3/auth/authenticate", `{"name":"bob","password":"blue"}`)
		must(0, stream.Send(&pb.LeaseKeepAliveRequest{ID: 7}))(t)
		wantError(t, errorOf(stream.Recv()), codes.Unauthenticated, badToken)
	})
}

func TestAWatchIsToldToRetryOnlyWhileItsTokenIsFresh(t *testing.T) {
	withKeys(t, 3, func(t *testing.T, l *lab) {
		issuer, _ := l.startWithTTL(Options{}, time.Hour)
		p, file := l.startWithTTL(Options{}, time.Hour)
		listUsers(t, file, "root")
		time.Sleep(2 * time.Second)

		// A client that never logs in again must be told in the end.
		token := issuer.logIn("bob")
		for _, want := range []string{"Unavailable", badToken} {
			if got := p.overGRPC(pb.Watch_Watch_FullMethodName, token); !strings.Contains(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
			time.Sleep(15 * time.Second)
		}
	})
}

// A goClient is etcd's own client, with a watch and a lease. It sends its logins and its streams to its endpoints in
// turn, so a proxy may serve its streams without ever having seen its password.
type goClient struct {
	events   clientv3.WatchChan
	renewals <-chan *clientv3.LeaseKeepAliveResponse
}

func startGoClient(t *testing.T, proxies ...*running) goClient {
	config := clientv3.Config{
		Username: "bob", Password: "green", DialOptions: []grpc.DialOption{grpc.WithContextDialer(testport.Dial)},
		Logger: clientv3.NewCtxClient(t.Context()).GetLogger(),
	}
	for _, p := range proxies {
		config.Endpoints = append(config.Endpoints, p.addr)
	}
	c := must(clientv3.New(config))(t)
	t.Cleanup(func() { _ = c.Close() })

	lease := must(c.Grant(t.Context(), 20))(t).ID
	renewals := must(c.KeepAlive(t.Context(), lease))(t)

	events := c.Watch(t.Context(), "k", clientv3.WithCreatedNotify())
	<-events
	return goClient{events: events, renewals: renewals}
}

func nextOf[T any](t *testing.T, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(testport.Patience):
		t.Fatal("a stream has fallen silent")
	}
	return value
}

// The client's watches cannot run on a fake clock.
func TestEtcdsGoClientOutlastsANewSaltAtOneProxyAfterTheOther(t *testing.T) {
	longtest.Slow(t)
	l := inRealTime(t)
	first, firstFile := l.startWithTTL(Options{}, time.Hour)
	second, secondFile := l.startWithTTL(Options{}, time.Hour)
	root := first.with(first.logIn("root"))

	// With only one client, it is likely that one of the proxies has seen no login.
	clients := []goClient{startGoClient(t, first, second)}
	for _, files := range [][]string{{secondFile, firstFile}, {firstFile, secondFile}} {
		text := rootAndBob(t, "green")
		rewrite(t, files[0], text)
		revision := must(first.Put(root, &pb.PutRequest{Key: []byte("k")}))(t).Header.Revision
		for _, c := range clients {
			for len(c.renewals) > 0 {
				<-c.renewals
			}
			if nextOf(t, c.renewals) == nil {
				t.Fatal("a lease has expired while the files differed")
			}
		}

		rewrite(t, files[1], text)
		for _, c := range clients {
			if r := nextOf(t, c.events); len(r.Events) != 1 || r.Events[0].Kv.ModRevision != revision {
				t.Fatalf("the watch reported %+v and %v, want revision %d", r.Events, r.Err(), revision)
			}
		}
		clients = append(clients, startGoClient(t, second, first), startGoClient(t, first))
	}

	listUsers(t, firstFile, "root")
	listUsers(t, secondFile, "root")
	for _, c := range clients {
		if r := nextOf(t, c.events); !errors.Is(r.Err(), rpctypes.ErrAuthFailed) {
			t.Errorf("the watch of a removed user ended with %v", r.Err())
		}
	}
}

func TestTheMetricsShowAnUnusableLine(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, file := l.startWithUsers(Options{})
		rewrite(t, file, fmt.Appendf(nil, "bob:$apr1$salt$hash\nroot:%s\n", greenHash))
		p.logIn("root")
		p.want(400, "authentication failed", "/v3/auth/authenticate", `{"name":"bob","password":"green"}`)

		for _, want := range []string{"users_unusable_lines 1", "users_file_unreadable 0", "logins_failed_total 1"} {
			p.want(200, "pbft_proxy_"+want, "/metrics", "")
		}
	})
}
