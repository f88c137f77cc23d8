package transport

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// keyOf returns the private key of replica i. Keys with an index of 4 or more do not belong to any replica.
func keyOf(i int) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i + 1)}, ed25519.SeedSize))
}

func publicOf(i int) crypto.PublicKey { return keyOf(i).Public().(ed25519.PublicKey) }

// keyed gives a replica its private key, and the public keys of all replicas.
func keyed(o *Options, _ *node) {
	o.Key = keyOf(o.Index)
	o.Verifier = testVerifier()
	for i := range o.Config.Nodes {
		o.Config.Nodes[i].Key = crypto.FormatPublicKey(publicOf(i))
		o.Verifier.Members[i].Key = publicOf(i)
	}
}

func TestReplicasWithKeysTalkOverTLS(t *testing.T) {
	nodes := cluster(t, 3, keyed)
	nodes[2].Send(0, &message.Prepare{N: 7})
	var pending []message.Message
	if m := nodes[0].next(t, &pending, 2); m.(*message.Prepare).N != 7 {
		t.Errorf("got %+v, want the Prepare for 7", m)
	}
}

// certificateOf returns the certificate of replica i.
func certificateOf(t *testing.T, i int) tls.Certificate {
	t.Helper()
	c, err := keys.Certificate(keyOf(i), "localhost")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func ecdsaCertificate(t *testing.T) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	form := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, form, form, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// Each of these callers must be refused before anything beyond the handshake is read, and the replica must log the
// reason.
func TestNobodyElseGetsPastTheHandshake(t *testing.T) {
	n := alone(t, keyed)
	stolen := certificateOf(t, 1)
	stolen.PrivateKey = keyOf(5)
	for _, test := range []struct {
		name, want string
		shown      []tls.Certificate
		version    uint16
	}{
		{"an unknown key", "its key " + crypto.FormatPublicKey(publicOf(5)) + " does not belong to any replica",
			[]tls.Certificate{certificateOf(t, 5)}, 0},
		{"no certificate", "client didn't provide a certificate", nil, 0},
		{"a key of another kind", "its certificate has an ECDSA key instead of an Ed25519 key",
			[]tls.Certificate{ecdsaCertificate(t)}, 0},
		{"a certificate without its key", "invalid signature by the client certificate", []tls.Certificate{stolen}, 0},
		{"an old version", "client offered only unsupported versions",
			[]tls.Certificate{certificateOf(t, 1)}, tls.VersionTLS12},
		{"the replica's own key", "it has this replica's own key", []tls.Certificate{certificateOf(t, 0)}, 0},
	} {
		c, err := tls.Dial("tcp", n.addr, &tls.Config{
			InsecureSkipVerify: true, NextProtos: []string{"h2"}, MaxVersion: test.version,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				if test.shown == nil {
					return &tls.Certificate{}, nil
				}
				return &test.shown[0], nil
			},
		})
		if err == nil { // In TLS 1.3, the client learns of a refusal only after completing its side of the handshake.
			if _, err = c.Read(make([]byte, 1)); err == nil {
				t.Errorf("%s: the caller was served, want a refusal", test.name)
			}
			_ = c.Close()
		}
		n.log.await(t, test.name, test.want)
		n.strangers.warnings.mu.Lock()
		n.strangers.warnings.bucket = nil // Refill the bucket, so that no log lines are suppressed.
		n.strangers.warnings.mu.Unlock()
	}
	plain := dialStranger(t, n.addr)
	if _, err := plain.client.Connect(t.Context(), grpc.WaitForReady(false)); err == nil {
		t.Error("a plaintext caller was served, want a refusal")
	}
	n.log.await(t, "plaintext", "first record does not look like a TLS handshake")
	if len(n.ups) > 0 || len(n.frames) > 0 {
		t.Error("a stranger was given a link")
	}
}

func TestAReplicaCannotSpeakAsAnother(t *testing.T) {
	n := alone(t, keyed)
	channel := keys.Pinned(publicOf(0))
	channel.Certificates = []tls.Certificate{certificateOf(t, 1)}
	conn, err := grpc.NewClient("passthrough:///"+n.addr,
		append(wire.PeerDialOptions(64<<20), grpc.WithTransportCredentials(credentials.NewTLS(channel)))...)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s := &stranger{t: t, conn: conn, client: pbftv1.NewPeerServiceClient(conn), ctx: t.Context()}
	o := &Options{Config: testConfig(t, "")}
	keyed(o, nil)
	for as, want := range map[int]string{1: "", 2: "the peer claims index 2, but has the key of replica 1"} {
		o.Index = as
		call := s.open(false, frameWith(newHello(o, 0)))
		if want == "" {
			if _, err := readHello(call); err != nil {
				t.Errorf("a replica that claimed its own index was refused: %v", err)
			}
			continue
		}
		wantStatus(t, end(call), codes.PermissionDenied, want)
	}
}

// Both ends log the cause of a refusal, because an operator usually sees only one of the logs.
func TestARefusedReplicaIsToldWhy(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		plain := func(*Options, *node) {}
		for _, test := range []struct {
			name           string
			accept, dial   func(*Options, *node)
			accepts, dials string // text expected in the logs of replicas 0 and 1
		}{
			{"another key", keyed, func(o *Options, n *node) {
				keyed(o, n)
				o.Key = keyOf(5)
			}, "does not belong to any replica in this replica's configuration", "replica 0 refuses the key of this replica"},
			{"mixed up addresses", keyed, func(o *Options, n *node) {
				keyed(o, n)
				o.Verifier.Members[0].Key = publicOf(3)
			}, "", "refused the peer that answers as replica 0: it presented the key " + crypto.FormatPublicKey(publicOf(0))},
			{"the dialling replica has no keys",
				keyed, plain, "first record does not look like a TLS handshake", "no link to peer"},
			{"the dialled replica has no keys",
				plain, keyed, "", "replica 0 does not use TLS, because its configuration has no keys"},
		} {
			lns, addrs := addrsOf(t, 2)
			addrs = append(addrs, "", "")
			a, b := serve(t, 0, lns[0], addrs, test.accept), serve(t, 1, lns[1], addrs, test.dial)
			a.log.await(t, test.name, test.accepts)
			b.log.await(t, test.name, test.dials)
			a.close(t)
			b.close(t)
		}
	})
}

// The caller must receive the alert even if it does not write anything until after it has been refused.
func TestASlowCallerLearnsWhyItIsRefused(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		lns, addrs := addrsOf(t, 1)
		a := serve(t, 0, lns[0], append(addrs, "", "", ""), keyed)
		stranger := keys.Pinned(publicOf(0))
		stranger.Certificates, stranger.NextProtos = []tls.Certificate{certificateOf(t, 5)}, []string{"h2"}
		raw, err := testport.Dial(t.Context(), addrs[0])
		if err != nil {
			t.Fatal(err)
		}
		c := tls.Client(raw, stranger)
		defer func() { _ = c.Close() }()
		if err := c.Handshake(); err != nil {
			t.Fatal(err)
		}
		a.log.await(t, "the refusal", "does not belong to any replica in this replica's configuration")
		time.Sleep(lingerTime / 2)
		for i := 0; i < 3 && err == nil; i++ { // The first write to a closed connection succeeds, so write several times.
			_, err = c.Write([]byte("preface"))
		}
		if err == nil {
			_, err = c.Read(make([]byte, 1))
		}
		if err == nil || !strings.Contains(err.Error(), "remote error: tls: ") {
			t.Errorf("got error %v, want a TLS alert", err)
		}
	})
}
