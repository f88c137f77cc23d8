package gateway

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/auth"
)

// A guardedPort is a port with TLS whose clients have keys. Its HTTP client presents no key.
type guardedPort struct {
	*port
	batch uint64 // batch is the last batch that changed a grant.
}

func startGuarded(t *testing.T) *guardedPort {
	t.Helper()
	c, err := config.Parse("sample", []byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	f := newFake(c)
	f.server, err = New(Options{Config: c, Index: 2, Key: keyOf("replica"), Auth: auth.New(c.ClusterID, nil, 1)}, f)
	if err != nil {
		t.Fatal(err)
	}
	ln := testport.Listen(t)
	served := make(chan error, 1)
	go func() { served <- f.server.Serve(ln) }()
	p := &guardedPort{port: &port{fake: f, addr: ln.Addr().String()}}
	p.client = &http.Client{Transport: &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return tls.Dial("tcp", p.addr, tlsAs(t, "")) },
	}}
	t.Cleanup(func() {
		p.client.CloseIdleConnections()
		if err := errors.Join(f.server.Stop(context.Background()), <-served); err != nil {
			t.Error(err)
		}
		close(f.tasks)
		<-f.ended
	})
	return p
}

// keyOf derives a private key from the name of a person in a test.
func keyOf(person string) ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	copy(seed, person)
	return ed25519.NewKeyFromSeed(seed)
}

func publicKeyOf(person string) crypto.PublicKey {
	return crypto.PublicKey(keyOf(person)[ed25519.SeedSize:])
}

// tlsAs returns the TLS configuration of a person. If the name is empty, the configuration has no key.
func tlsAs(t *testing.T, person string) *tls.Config {
	c := keys.Pinned(publicKeyOf("replica"))
	if person != "" {
		own, err := keys.Certificate(keyOf(person), "localhost")
		if err != nil {
			t.Error(err)
		}
		c.Certificates = []tls.Certificate{own}
	}
	return c
}

func (p *guardedPort) dialAs(t *testing.T, person string, options ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	options = append(options, grpc.WithTransportCredentials(credentials.NewTLS(tlsAs(t, person))))
	c, err := grpc.NewClient("passthrough:///"+p.addr, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// grant simulates a batch that grants a name to a person's key, or revokes the name if rights is zero.
func (p *guardedPort) grant(name, person string, rights request.Rights) {
	p.batch += 10
	g := request.Grant{Name: name, Key: [ed25519.PublicKeySize]byte(publicKeyOf(person)), Rights: rights, IDs: 4}
	p.server.auth.Change(p.batch, []request.Grant{g}, nil)
	p.server.RightsChanged()
}
