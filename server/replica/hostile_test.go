package replica_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A person is a holder of a key who calls one replica directly, without the client library.
type person struct {
	t    *testing.T
	c    *replicatest.Cluster
	name string
	key  ed25519.PrivateKey
	conn *grpc.ClientConn
}

func newPerson(t *testing.T, c *replicatest.Cluster, name string, key ed25519.PrivateKey) *person {
	t.Helper()
	if key == nil {
		key = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{name[0]}, ed25519.SeedSize))
	}
	p := &person{t: t, c: c, name: name, key: key}
	var err error
	p.conn, err = grpc.NewClient("passthrough:///"+c.Addr(1),
		grpc.WithTransportCredentials(credentials.NewTLS(p.tls())), grpc.WithContextDialer(testport.Dial))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.conn.Close() })
	return p
}

func (p *person) tls() *tls.Config {
	server, err := crypto.ParsePublicKey(p.c.Config.Nodes[1].Key)
	if err != nil {
		p.t.Fatal(err)
	}
	own, err := keys.ClientCertificate(p.key, p.name)
	if err != nil {
		p.t.Fatal(err)
	}
	config := keys.Pinned(server)
	config.Certificates = []tls.Certificate{own}
	return config
}

// sign returns a signed request whose session is derived from the operation.
func (p *person) sign(client string, number uint64, kind request.Kind, op []byte) *pbftv1.SubmitRequest {
	id := p.c.Config.ClusterID
	g := request.Group{Client: client, Session: request.SessionOfData(id, op), Requests: []request.Request{
		{Number: number, Kind: kind, Op: op, ClientTime: request.NoClientTime},
	}}
	sig := request.SignGroup(crypto.NewSigner(p.key), id, g.AppendSigned(nil))
	return &pbftv1.SubmitRequest{Client: client, Number: number, Kind: pbftv1.RequestKind(kind), Op: op, Signature: sig[:]}
}

func (p *person) submit(r *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	return pbftv1.NewClientServiceClient(p.conn).Submit(p.t.Context(), r)
}

func (p *person) grant(number uint64, g request.Grant, to *person) {
	p.t.Helper()
	if to != nil {
		copy(g.Key[:], to.key.Public().(ed25519.PublicKey))
	}
	r, err := p.submit(p.sign("admin", number, request.KindConfig, g.AppendOp(nil)))
	if err != nil || strings.HasPrefix(string(r.GetResult()), "ERROR") {
		p.t.Fatalf("grant to %q: %s, %v", g.Name, r.GetResult(), err)
	}
}

// TestHostileRequestsAreRefusedByReason sends invalid requests, from both clients and strangers, to a cluster that
// requires signatures.
func TestHostileRequestsAreRefusedByReason(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "")
		admin := newPerson(t, c, "admin", c.Admin)
		alice, bob, eve := newPerson(t, c, "alice", nil), newPerson(t, c, "bob", nil), newPerson(t, c, "eve", nil)
		admin.grant(1, request.Grant{Name: "alice", Rights: request.RightSubmit, IDs: 2}, alice)
		admin.grant(2, request.Grant{Name: "bob", Rights: request.RightRead, IDs: 2}, bob)
		op := []byte("pay bob 1")
		good := alice.sign("alice", 1, request.KindOperation, op)
		if _, err := alice.submit(good); err != nil {
			t.Fatal(err)
		}
		changed := func(f func(r *pbftv1.SubmitRequest)) *pbftv1.SubmitRequest {
			r := alice.sign("alice", 2, request.KindOperation, op)
			f(r)
			return r
		}
		elsewhere := func() *pbftv1.SubmitRequest {
			cfg := *c.Config
			cfg.ClusterID[0]++
			other := &replicatest.Cluster{Config: &cfg}
			return (&person{t: t, c: other, key: alice.key}).sign("alice", 2, request.KindOperation, op)
		}
		config := request.Grant{Name: "eve", Rights: request.RightAdmin, IDs: 1}
		copy(config.Key[:], eve.key.Public().(ed25519.PublicKey))
		weak := config
		weak.Key = [32]byte{1} // a point of small order, for which anyone can forge signatures
		for _, test := range []struct {
			name string
			by   *person
			r    *pbftv1.SubmitRequest
			code codes.Code
			want string
		}{
			{"unsigned", alice, changed(func(r *pbftv1.SubmitRequest) { r.Signature = nil }), codes.Unauthenticated,
				"signature of 0 bytes instead of 96"},
			{"a signature without its key", alice, changed(func(r *pbftv1.SubmitRequest) { r.Signature = r.Signature[32:] }),
				codes.Unauthenticated, "signature of 64 bytes"},
			{"a flipped bit",
				alice, changed(func(r *pbftv1.SubmitRequest) { r.Signature[50] ^= 1 }), codes.Unauthenticated, "does not verify"},
			{"a non-canonical signature", alice, changed(func(r *pbftv1.SubmitRequest) { r.Signature[95] |= 0xf0 }),
				codes.Unauthenticated, "does not verify"},
			{"another operation", alice, changed(func(r *pbftv1.SubmitRequest) { r.Op = []byte("pay eve 1") }),
				codes.Unauthenticated, "does not verify"},
			{"another number",
				alice, changed(func(r *pbftv1.SubmitRequest) { r.Number++ }), codes.Unauthenticated, "does not verify"},
			{"signed for another cluster", alice, elsewhere(), codes.Unauthenticated, "does not verify"},
			{"another's name", eve, eve.sign("alice", 2, request.KindOperation, op), codes.Unauthenticated,
				`client "alice" is registered with a key other than`},
			{"an id under another client's name", bob, bob.sign("alice/x", 2, request.KindOperation, op), codes.Unauthenticated,
				`client "alice/x" is not yours`},
			{"a stranger", eve, eve.sign("eve", 1, request.KindOperation, op), codes.Unauthenticated,
				`client "eve" is not known here`},
			{"the right to read only", bob, bob.sign("bob", 1, request.KindOperation, op), codes.Unauthenticated,
				"may not submit requests: its rights are read"},
			{"a replica's name", alice, alice.sign("member/1", 1, request.KindOperation, op), codes.Unauthenticated,
				"reserved for the replicas"},
			{"a grant to oneself", eve, eve.sign("admin", 9, request.KindConfig, config.AppendOp(nil)), codes.Unauthenticated,
				"is reserved for administrators"},
			{"a grant under another name", alice, alice.sign("alice", 3, request.KindConfig, config.AppendOp(nil)),
				codes.Unauthenticated, `only client "admin" may`},
			{"a grant to a key of small order", admin, admin.sign("admin", 9, request.KindConfig, weak.AppendOp(nil)),
				codes.Unauthenticated, "small order"},
			{"a malformed grant",
				admin, admin.sign("admin", 9, request.KindConfig, []byte("me")), codes.Unauthenticated, "grant"},
			{"another operation under a used number", alice, alice.sign("alice", 1, request.KindOperation, []byte("pay bob 2")),
				codes.AlreadyExists, "was not executed"},
		} {
			r, err := test.by.submit(test.r)
			if status.Code(err) != test.code || !strings.Contains(status.Convert(err).Message(), test.want) {
				t.Errorf("%s: got %v, %v; want %v with %q", test.name, r, err, test.code, test.want)
			}
		}
		if r, err := eve.submit(good); err != nil || r.GetN() != 3 { // someone else replays what Alice signed
			t.Errorf("a replayed request: got %v, %v; want the original result", r, err)
		}
		for i := range 4 {
			until(t, "each replica has executed only alice's request", func() bool { return len(c.Dump(i)) == 1 })
			if s := c.Status(i); s.GetView() != 0 {
				t.Errorf("replica %d is in view %d, want 0: a faulty client must not cause a view change", i, s.GetView())
			}
		}
	})
}

// TestReadingNeedsTheReadRight reads over HTTPS, presenting a client certificate as curl --cert does.
func TestReadingNeedsTheReadRight(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "")
		admin := newPerson(t, c, "admin", c.Admin)
		alice, bob := newPerson(t, c, "alice", nil), newPerson(t, c, "bob", nil)
		admin.grant(1, request.Grant{Name: "alice", Rights: request.RightSubmit, IDs: 2}, alice)
		admin.grant(2, request.Grant{Name: "bob", Rights: request.RightRead, IDs: 2}, bob)
		nobody := newPerson(t, c, "nobody", nil)
		get := func(p *person, path string, show bool) int {
			config := p.tls()
			if !show {
				config.Certificates = nil
			}
			transport := testport.Transport()
			transport.TLSClientConfig = config
			client := http.Client{Transport: transport}
			r, err := client.Get("https://" + c.Addr(1) + path)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Body.Close()
			_, _ = io.Copy(io.Discard, r.Body)
			return r.StatusCode
		}
		until(t, "replica 1 has executed the grants",
			func() bool { return get(bob, "/v1/status", true) == http.StatusOK })
		for path, want := range map[string][4]int{ // the status for bob, alice, a stranger, and a caller without a key
			"/v1/status":                   {200, 403, 401, 401},
			"/v1/log":                      {200, 403, 401, 401},
			"/v1/dump":                     {200, 403, 401, 401},
			"/v1/grants":                   {200, 403, 401, 401},
			"/metrics":                     {200, 403, 401, 401},
			"/v1/clients/alice":            {200, 200, 401, 401},
			"/v1/clients/alice/outcomes/1": {200, 200, 401, 401},
			"/v1/clients/bob":              {200, 403, 401, 401},
			"/healthz":                     {200, 200, 200, 200},
			"/readyz":                      {200, 200, 200, 200},
			"/openapi.json":                {200, 200, 200, 200},
		} {
			if got := [4]int{get(bob, path, true), get(alice, path, true), get(nobody, path, true),
				get(bob, path, false)}; got != want {
				t.Errorf("%s: got the status codes %v, want %v", path, got, want)
			}
		}
	})
}
