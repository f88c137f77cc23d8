//go:build !quick

package etcdproxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const (
	tokenTTL = 10 * time.Second

	noToken  = "etcdserver: user name is empty"
	badToken = "etcdserver: invalid auth token"
)

var greenHash, _ = bcrypt.GenerateFromPassword([]byte("green"), bcrypt.MinCost)

// listUsers writes a file of users, all of whom have the password "green".
func listUsers(t *testing.T, file string, names ...string) {
	var text []byte
	for _, name := range names {
		text = fmt.Appendf(text, "%s:%s\n", name, greenHash)
	}
	must(0, os.WriteFile(file, text, 0o600))(t)
}

// startWithUsers starts a proxy for the users root and bob.
func (l *lab) startWithUsers(o Options) (p *running, file string) { return l.startWithTTL(o, tokenTTL) }

func (l *lab) startWithTTL(o Options, ttl time.Duration) (p *running, file string) {
	file = filepath.Join(l.t.TempDir(), "users")
	listUsers(l.t, file, "root", "bob")
	o.Users = must(users.Load(file, ttl))(l.t)
	log := cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	must(0, o.Users.Bind(l.t.Context(), l.Config.ClusterID, nil, log))(l.t)
	return must(l.tryStart(o))(l.t), file
}

func (r *running) logIn(name string) string {
	q := &pb.AuthenticateRequest{Name: name, Password: "green"}
	return must(pb.NewAuthClient(r.conn).Authenticate(r.t.Context(), q))(r.t).Token
}

func (r *running) with(token string) context.Context {
	return metadata.AppendToOutgoingContext(r.t.Context(), "token", token)
}

// overSocket sends a message on a new WebSocket, and returns the first answer, or "" if none comes.
func (r *running) overSocket(path, message string, header http.Header) string {
	d := websocket.Dialer{NetDial: func(_, addr string) (net.Conn, error) { return testport.Dial(r.t.Context(), addr) }}
	c, _, err := d.Dial("ws://"+r.addr+path, header)
	must(0, err)(r.t)
	defer func() { _ = c.Close() }()

	must(0, c.SetReadDeadline(time.Now().Add(time.Second)))(r.t)
	_ = c.WriteMessage(websocket.TextMessage, []byte(message)) // A refusal may already have closed the socket.
	_, answer, _ := c.ReadMessage()
	return string(answer)
}

func TestATokenIsAcceptedWhereverEtcdAcceptsIt(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, _ := l.startWithUsers(Options{})
		p.want(200, `"enabled":true`, "/v3/auth/status", `{}`)
		p.want(200, `"token"`, "/v3/auth/authenticate", `{"name":"root","password":"green"}`)

		const path, body = "/v3/kv/range", `{"key":"aw=="}`
		token := p.logIn("root")
		p.want(200, "revision", path, body, "Authorization", token, "Host", "etcd:2379")
		p.want(200, "revision", path, body, "Authorization", "Bearer "+token)
		p.want(200, "revision", path, body, "Grpc-Metadata-Token", token)
		for name, value := range map[string]string{"Sec-Websocket-Protocol": "Bearer, ", "Cookie": "token="} {
			if got := p.overSocket(path, body, http.Header{name: {value + token}}); !strings.Contains(got, "revision") {
				t.Errorf("with the token in %s, a WebSocket answered %q", name, got)
			}
		}

		p.want(400, `"error":"`+noToken, path, body)
		p.want(401, `"error":"`+badToken, path, body, "Authorization", "grün")
		p.want(403, "", path, body, "Authorization", token, "Origin", "http://other.example")
	})
}

func TestAWrongPasswordIsLoggedWithItsRealAddressOnly(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		const claimed = "127.9.9.9:9"
		for _, offer := range []func(*running){
			func(p *running) {
				p.want(400, "authentication failed", "/v3/auth/authenticate", `{"name":"hunter2","password":"hunter2"}`,
					"Grpc-Metadata-"+addressField, claimed)
			},
			func(p *running) {
				ctx := metadata.AppendToOutgoingContext(t.Context(), addressField, claimed)
				_, err := pb.NewAuthClient(p.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "hunter2"})
				wantError(t, err, codes.InvalidArgument, "authentication failed")
			},
		} {
			var log strings.Builder
			p, _ := l.startWithUsers(Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
			offer(p)
			offer(p)
			p.stop()
			if got := log.String(); strings.Count(got, "from=127.0.") != 1 || strings.Contains(got, "hunter2") {
				t.Errorf("the proxy logged %q", got)
			}
		}
	})
}

func TestOnlyCallersWithATokenCanUseTheSharedMemory(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, _ := l.startWithUsers(Options{})
		large := strings.Repeat("A", 4*smallBytes)
		_, err := pb.NewAuthClient(p.conn).Authenticate(t.Context(), &pb.AuthenticateRequest{Name: large})
		wantError(t, err, codes.ResourceExhausted, "too many requests")

		// If the proxy read this body to its end, it would complain of the syntax.
		unfinished := `{"key":"` + large
		p.want(400, noToken, "/v3/kv/put", unfinished)
		p.want(401, badToken, "/v3/kv/put", unfinished, "Authorization", "wrong")
		p.want(200, "revision", "/v3/kv/put", unfinished+`"}`, "Authorization", p.logIn("root"))
	})
}

func TestStreamsOutlastTheirTokenButNotTheirUser(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, file := l.startWithUsers(Options{})
		root, bob, key := p.with(p.logIn("root")), p.with(p.logIn("bob")), []byte("k")
		must(p.Put(root, &pb.PutRequest{Key: []byte("large"), Value: make([]byte, 512<<10)}))(t)

		stays := p.watch(root, &pb.WatchCreateRequest{Key: key})
		watch := p.watch(bob, &pb.WatchCreateRequest{Key: key})
		renewals := must(p.LeaseKeepAlive(bob))(t)
		snapshot := must(pb.NewMaintenanceClient(p.conn).Snapshot(bob, &pb.SnapshotRequest{}))(t)

		time.Sleep(2 * tokenTTL)
		wantError(t, errorOf(p.Put(root, &pb.PutRequest{Key: key})), codes.Unauthenticated, badToken)
		root = p.with(p.logIn("root"))
		first := must(p.Put(root, &pb.PutRequest{Key: key}))(t).Header.Revision
		wantRevisions(t, watch, first, first)
		wantRevisions(t, stays, first, first)

		listUsers(t, file, "root")
		time.Sleep(2 * time.Second)
		second := must(p.Put(root, &pb.PutRequest{Key: key}))(t).Header.Revision
		wantRevisions(t, stays, second, second)

		var cut error
		for cut == nil {
			_, cut = snapshot.Recv()
		}
		for _, err := range []error{cut, errorOf(renewals.Recv())} {
			wantError(t, err, codes.Unauthenticated, badToken)
		}
		wantError(t, errorOf(watch.Recv()), codes.Unavailable, "log in again")
	})
}

func TestARemovedUserStopsWaitingForLocksAndElections(t *testing.T) {
	p, file := inRealTime(t).startWithTTL(Options{}, time.Hour)
	root := p.with(p.logIn("root"))
	bob, cancel := context.WithTimeout(p.with(p.logIn("bob")), time.Minute)
	defer cancel()

	elections, name := v3electionpb.NewElectionClient(p.conn), []byte("president")
	must(p.lock(root, 1)())(t)
	must(elections.Campaign(root, &v3electionpb.CampaignRequest{Name: name, Lease: 1}))(t)

	waiting := p.lock(bob, 2)
	leaders := must(elections.Observe(bob, &v3electionpb.LeaderRequest{Name: name}))(t)
	must(leaders.Recv())(t)

	listUsers(t, file, "root")
	wantError(t, errorOf(waiting()), codes.Unauthenticated, badToken)
	wantError(t, errorOf(leaders.Recv()), codes.Unauthenticated, badToken)
}

func TestARemovedUserCannotFinishACallThatItBeganInAdvance(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, file := l.startWithUsers(Options{})
		call := must(p.conn.NewStream(p.with(p.logIn("bob")), &grpc.StreamDesc{}, pb.KV_Put_FullMethodName))(t)
		time.Sleep(time.Second)

		listUsers(t, file, "root")
		time.Sleep(3 * time.Second)
		must(0, call.SendMsg(&pb.PutRequest{Key: []byte("k")}))(t)
		wantError(t, call.RecvMsg(new(pb.PutResponse)), codes.Unauthenticated, badToken)
	})
}

func TestAPasswordReplacesAClientCertificate(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		server := selfSigned(t)
		l.tls = must((&door.Certificates{CertFile: server, KeyFile: server}).Load(slog.Default()))(t)
		p, _ := l.startWithUsers(Options{})

		c := &tls.Config{RootCAs: x509.NewCertPool()}
		c.RootCAs.AppendCertsFromPEM(must(os.ReadFile(server))(t))
		p.conn.Close()
		p.conn = must(grpc.NewClient("passthrough:///"+p.addr, grpc.WithContextDialer(testport.Dial),
			grpc.WithTransportCredentials(credentials.NewTLS(c))))(t)

		kv, put := pb.NewKVClient(p.conn), &pb.PutRequest{Key: []byte("k")}
		wantError(t, errorOf(kv.Put(t.Context(), put)), codes.InvalidArgument, noToken)
		must(kv.Put(p.with(p.logIn("root")), put))(t)
	})
}
