//go:build !quick

package command

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// certsWith runs certs while a server with the given certificate takes the place of replica 3.
func (r *running) certsWith(t *testing.T, c tls.Certificate, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	settings := &tls.Config{Certificates: []tls.Certificate{c}, NextProtos: []string{"http/1.1"}}
	s := grpc.NewServer(grpc.Creds(credentials.NewTLS(settings)))
	go func() { _ = s.Serve(ln) }()
	defer s.Stop()
	addrs := addrsOf(r.Config)
	addrs[3] = ln.Addr().String()
	b := newTestbed("")
	code = b.main(append([]string{"certs", "--replicas", strings.Join(addrs, ","), "-c", r.file}, args...))
	return code, b.stdout.String(), b.stderr.String()
}

// TestAFaultyReplicaCannotAddAnAuthorityToClusterCrt has a replica present its own key in certificates that would let
// it sign for other hosts.
func TestAFaultyReplicaCannotAddAnAuthorityToClusterCrt(t *testing.T) {
	r := startSigned(t)
	key, err := keys.ReadKey(r.Keys[3])
	if err != nil {
		t.Fatal(err)
	}
	ca := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), Subject: pkix.Name{CommonName: "replica 3"},
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	unrestricted, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	chainFor := func(host string) [][]byte {
		c, err := keys.NewCertificates(key, host)
		if err != nil {
			t.Fatal(err)
		}
		return [][]byte{c.Stored()[0].Raw, c.Stored()[1].Raw}
	}
	good := chainFor(r.Config.Nodes[3].Host)
	for name, chain := range map[string][][]byte{
		"without constraints":    {unrestricted},
		"for another host":       chainFor("a.example"),
		"behind a valid one":     {good[0], unrestricted},
		"ECDSA for another host": {good[0], chainFor("a.example")[1]},
	} {
		c := tls.Certificate{Certificate: chain, PrivateKey: key}
		code, stdout, stderr := r.certsWith(t, c)
		if code != exitFailed || stdout != "" || !strings.Contains(stderr, "not restricted to the host") {
			t.Errorf("%s: want the certificate refused, got exit code %d and output %s%s", name, code, stdout, stderr)
		}
	}
	code, stdout, stderr := r.certsWith(t, tls.Certificate{Certificate: [][]byte{unrestricted}, PrivateKey: key},
		"--partial")
	if code != exitOK || strings.Count(stdout, "BEGIN") != 2*3 || !strings.Contains(stderr, "left out replica 3") {
		t.Errorf("with --partial, want replica 3 left out, got exit code %d and output %s%s", code, stdout, stderr)
	}
}

func TestAnOperatorNeedsOnlyTheReplicasKey(t *testing.T) {
	r := startSigned(t)
	out := r.want(t, exitOK, "--key", r.Keys[2], "status")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) < 2 || !strings.HasPrefix(lines[1], "2 ") || strings.Contains(out, "refuses") {
		t.Errorf("with the key of replica 2, want the status of that replica, got:\n%s", out)
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(r.hostOf(t, 2).want(t, exitOK, "certs")))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer transport.CloseIdleConnections()
	metrics := func(replica int, token string) int {
		url := "https://" + r.Addr(replica) + "/metrics"
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(token))
		response, err := transport.RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		return response.StatusCode
	}
	for _, test := range []struct {
		args          []string
		replica, want int
	}{
		{[]string{"--key", r.Keys[2], "token", "2"}, 2, http.StatusOK},
		{[]string{"--key", r.Keys[2], "token", "1"}, 1, http.StatusUnauthorized},
		{[]string{"token", "https://" + r.Addr(1) + "/metrics"}, 1, http.StatusOK},
		{[]string{"token", "1"}, 0, http.StatusUnauthorized},
	} {
		if got := metrics(test.replica, r.want(t, exitOK, test.args...)); got != test.want {
			t.Errorf("%q at replica %d: status %d, want %d", test.args, test.replica, got, test.want)
		}
	}
	r.wants(t, exitUsage, "between 0 and 3, got 4", "token", "4")
	r.wants(t, exitUsage, "between 1s and 1h, got 2h", "token", "0", "--valid", "2h")
	if own := r.want(t, exitOK, "certs", "--replica", "2"); strings.Count(own, "BEGIN") != 2 {
		t.Errorf("want two certificates for one replica, got:\n%s", own)
	}
}
