package door

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/test/bufconn"

	"github.com/pbft-go/pbft/internal/testing/testpki"
)

// handshake returns the state of a caller's connection, and the proxy's verdict on it.
func handshake(server *TLS, caller *tls.Config) (tls.ConnectionState, error) {
	_, state, err := connect(server, caller)
	return state, err
}

// connect is like handshake, but also returns the proxy's end of the connection.
func connect(server *TLS, caller *tls.Config) (*tls.Conn, tls.ConnectionState, error) {
	ln := bufconn.Listen(1 << 16) // Both ends may write at once, which would block a pipe.
	var accepted net.Conn
	verdict := make(chan error, 1)
	go func() {
		far, _ := ln.Accept() // Accept and Dial fail only once the listener is closed.
		defer far.Close()
		conn, err := server.secure(far)
		accepted = conn
		verdict <- err
	}()

	near, _ := ln.Dial()
	defer near.Close()
	client := tls.Client(near, caller)
	_, _ = client.Read(make([]byte, 1)) // The proxy hangs up in any case.
	err := <-verdict
	return accepted.(*tls.Conn), client.ConnectionState(), err
}

func load(t *testing.T, f *testpki.Files) *TLS {
	c := Certificates{CertFile: f.Cert, KeyFile: f.Key, CAFile: f.CA, CRLFile: f.CRL}
	return must(c.Load(slog.New(slog.DiscardHandler)))(t)
}

func TestADamagedFileKeepsItsLastContentsAndHoldsUpNoOther(t *testing.T) {
	damages := map[string]func(text []byte) []byte{
		"empty":     func([]byte) []byte { return nil },
		"page":      func([]byte) []byte { return []byte("<html>502 Bad Gateway</html>") },
		"cut short": func(text []byte) []byte { return slices.Concat(text, text[:100]) },
	}
	for kind, damage := range damages {
		for _, flag := range []string{"cert-file", "trusted-ca-file", "client-crl-file"} {
			f := testpki.NewFiles(t)
			second := testpki.NewAuthority(t, "second")
			f.Revoke(f.Root.List(2))
			server := load(t, f)

			f.Renew(f.Root.Issue(9, time.Hour))
			f.Trust(f.Root, second)
			f.Revoke(f.Root.List(2, 3))
			file := map[string]string{"cert-file": f.Cert, "trusted-ca-file": f.CA, "client-crl-file": f.CRL}[flag]
			whole := must(os.ReadFile(file))(t)
			must(0, os.WriteFile(file, damage(whole), 0o600))(t)

			applied := func() map[string]bool {
				server.refresh(true)
				state, valid := handshake(server, f.Caller(f.Root.Issue(4, time.Hour)))
				_, revokedBefore := handshake(server, f.Caller(f.Root.Issue(2, time.Hour)))
				if valid != nil || revokedBefore == nil {
					t.Fatalf("%s %s: a valid certificate got %v, and a revoked one %v", kind, flag, valid, revokedBefore)
				}

				_, added := handshake(server, f.Caller(second.Issue(5, time.Hour)))
				_, revoked := handshake(server, f.Caller(f.Root.Issue(3, time.Hour)))
				return map[string]bool{
					"cert-file":       state.PeerCertificates[0].SerialNumber.Int64() == 9,
					"trusted-ca-file": added == nil, "client-crl-file": revoked != nil,
				}
			}
			for other, isApplied := range applied() {
				if isApplied == (other == flag) || isUnusable(t, server, other) == isApplied {
					t.Errorf("%s %s: the change of %s is applied: %v, or its metric is wrong", kind, flag, other, isApplied)
				}
			}

			must(0, os.WriteFile(file, whole, 0o600))(t)
			if !applied()[flag] || isUnusable(t, server, flag) {
				t.Errorf("%s %s: the repaired file is not in use", kind, flag)
			}
		}
	}
}

func TestAnExpiredCertificateReplacesNoValidOne(t *testing.T) {
	f := testpki.NewFiles(t)
	f.Renew(f.Root.Issue(10, -time.Hour))
	var log strings.Builder
	c := Certificates{CertFile: f.Cert, KeyFile: f.Key}
	server := must(c.Load(slog.New(slog.NewTextHandler(&log, nil))))(t)

	for _, step := range []struct {
		serial, inUse int64
		life          time.Duration
		reloads       int
	}{
		{serial: 11, life: -time.Minute, inUse: 11, reloads: 1},
		{serial: 12, life: time.Hour, inUse: 12, reloads: 2},
		{serial: 13, life: -time.Minute, inUse: 12, reloads: 2},
		{serial: 14, life: time.Hour, inUse: 14, reloads: 3},
	} {
		f.Renew(f.Root.Issue(step.serial, step.life))
		own, _ := server.refresh(true)
		if got := own.Leaf.SerialNumber.Int64(); got != step.inUse {
			t.Errorf("the file has certificate %d, and the proxy uses %d, want %d", step.serial, got, step.inUse)
		}
		if got := isUnusable(t, server, "cert-file"); got != (step.serial != step.inUse) {
			t.Errorf("the file with certificate %d counts as unusable: %v", step.serial, got)
		}
		if got := strings.Count(log.String(), "level=INFO"); got != step.reloads {
			t.Errorf("after certificate %d, want %d reloads in the log:\n%s", step.serial, step.reloads, &log)
		}
	}
}

func isUnusable(t *testing.T, server *TLS, flag string) bool {
	registry := prometheus.NewRegistry()
	registry.MustRegister(server)
	for _, family := range must(registry.Gather())(t) {
		for _, m := range family.GetMetric() {
			if family.GetName() == "pbft_proxy_tls_file_unusable" && m.GetLabel()[0].GetValue() == flag {
				return m.GetGauge().GetValue() == 1
			}
		}
	}
	return false
}

func TestAFileIsParsedOnlyWhenItChanges(t *testing.T) {
	file := testpki.NewFiles(t).CRL
	parsed := 0
	s := source[string]{files: []string{file}, parse: func([][]byte) (string, error) {
		parsed++
		return "", errors.New("invalid")
	}}

	for i, text := range []string{"one", "two"} {
		// Only a thorough look can tell these apart.
		must(0, os.WriteFile(file, []byte(text), 0o600))(t)
		must(0, os.Chtimes(file, time.Unix(1, 0), time.Unix(1, 0)))(t)
		for _, thorough := range []bool{false, true, false, true} {
			s.refresh(thorough, slog.New(slog.DiscardHandler))
		}
		if parsed != i+1 {
			t.Errorf("%d texts were parsed %d times", i+1, parsed)
		}
	}
}

func TestAListIsIgnoredOnlyIfAnotherTrustedAuthorityHasSignedIt(t *testing.T) {
	f := testpki.NewFiles(t)
	other := testpki.NewAuthority(t, "other")
	nextKey := testpki.NewAuthority(t, "root")
	f.Trust(f.Root, other, nextKey)

	for name, signer := range map[string]*testpki.Authority{
		"its issuer": f.Root, "its issuer's next key": nextKey, "another trusted authority": other,
		"an impostor of that one": testpki.NewAuthority(t, "other"), "a stranger": testpki.NewAuthority(t, "stranger"),
	} {
		f.Revoke(f.Root.List(), signer.List(7))
		_, err := handshake(load(t, f), f.Caller(f.Root.Issue(7, time.Hour)))
		if (err == nil) != (signer == other) {
			t.Errorf("with a list from %s, the certificate got %v", name, err)
		}
	}
}

func TestAProxyUsesAHybridKeyExchange(t *testing.T) {
	f := testpki.NewFiles(t)
	state, err := handshake(load(t, f), f.Caller(f.Root.Issue(2, time.Hour)))
	if err != nil || state.CurveID != tls.X25519MLKEM768 {
		t.Errorf("got the key exchange %v (%v), but docs/security.md promises X25519MLKEM768", state.CurveID, err)
	}
}

func TestHTTP2ComesFirstOnlyIfItIsPreferred(t *testing.T) {
	files := testpki.NewFiles(t)
	for prefer, want := range map[bool]string{false: "http/1.1", true: "h2"} {
		certificates := Certificates{CertFile: files.Cert, KeyFile: files.Key, PreferHTTP2: prefer}
		secure, err := certificates.Load(slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}

		config, err := secure.configFor(new(tls.ClientHelloInfo))
		if err != nil {
			t.Fatal(err)
		}
		if config.NextProtos[0] != want {
			t.Errorf("the protocols are %q, want %s first", config.NextProtos, want)
		}
	}
}
