package keys

import (
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/evict"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAKeyFileIsReadBackAndNeverOverwritten(t *testing.T) {
	name := filepath.Join(t.TempDir(), "replica-0.pem")
	key, err := MakeKey(name)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := ReadKey(name); err != nil || !again.Equal(key) {
		t.Errorf("ReadKey did not return the key that was written (error: %v)", err)
	}
	if _, err := MakeKey(name); !errors.Is(err, fs.ErrExist) {
		t.Errorf("creating the key again: got %v, want fs.ErrExist", err)
	}
}

func TestAFileWithoutAKeyIsCalledTheWrongFileWhateverItsMode(t *testing.T) {
	name := filepath.Join(t.TempDir(), "pbft.yaml")
	if err := errors.Join(os.WriteFile(name, []byte("nodes: []\n"), 0o600), os.Chmod(name, 0o644)); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadKey(name); err == nil || !strings.Contains(err.Error(), "wrong file") {
		t.Errorf("got %v, want an error that suspects the wrong file", err)
	}
}

func TestKeyFilesThatOthersCanReadAreRefused(t *testing.T) {
	name := filepath.Join(t.TempDir(), "k.pem")
	if _, err := MakeKey(name); err != nil {
		t.Fatal(err)
	}
	ofRoot := os.Geteuid() == 0
	for _, test := range []struct {
		mode fs.FileMode
		want string // want is part of the error, or empty if the file is accepted.
	}{
		{0o600, ""}, {0o400, ""},
		{0o644, "has mode 0644, so others can read it: run chmod 600"}, {0o601, "others"},
		{0o777, "such as a Windows drive under WSL"}, {0o755, "file system without modes"},
		{0o660, map[bool]string{true: "its group can write or execute it: run chmod 640",
			false: "its group can read it: run chmod 600"}[ofRoot]},
		{0o640, map[bool]string{true: "", false: "its group"}[ofRoot]}, // Kubernetes mounts Secrets like this.
	} {
		if err := os.Chmod(name, test.mode); err != nil {
			t.Fatal(err)
		}
		_, err := ReadKey(name)
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("mode %o: got error %v, want %q", test.mode, err, test.want)
		}
	}
}

// These are keys in the forms that openssl writes: Ed25519, X25519, one marked as encrypted, and a public key.
const (
	opensslKey = "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIC4RXxH3Yk1b9M7i2bXk8sF8gZ2B4DqZkqWfJkC5aT0Y\n" +
		"-----END PRIVATE KEY-----\n"
	x25519Key = "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VuBCIEIC4RXxH3Yk1b9M7i2bXk8sF8gZ2B4DqZkqWfJkC5aT0Y\n" +
		"-----END PRIVATE KEY-----\n"
	sealedKey = "-----BEGIN ENCRYPTED PRIVATE KEY-----\n" +
		"MC4CAQAwBQYDK2VwBCIEIC4RXxH3Yk1b9M7i2bXk8sF8gZ2B4DqZkqWfJkC5aT0Y\n-----END ENCRYPTED PRIVATE KEY-----\n"
	publicKey = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n" +
		"-----END PUBLIC KEY-----\n"
)

func TestKeyFilesAreReadAsToolsAndEditorsWriteThem(t *testing.T) {
	for name, text := range map[string]string{
		"openssl": opensslKey, "Windows": "\ufeff" + strings.ReplaceAll(opensslKey, "\n",
			"\r\n"), "with notes": "key of replica 2\n" + opensslKey + publicKey,
		"UTF-16": inUTF16("\ufeff" + opensslKey), "UTF-16 without a mark": inUTF16(opensslKey),
		"indented":    "  " + strings.ReplaceAll(opensslKey, "\n", "\n  "),
		"on one line": strings.ReplaceAll(opensslKey, "\n", " "),
		"as JSON":     strconv.Quote(opensslKey),
	} {
		if _, err := parseKey([]byte(text)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, test := range []struct{ text, want string }{
		{"", "holds no PEM-encoded private key"},
		{publicKey, `holds "PUBLIC KEY" instead of "PRIVATE KEY"`},
		{sealedKey, "protected by a passphrase"},
		{x25519Key, "holds an X25519 key instead of an Ed25519 key: generate one with: openssl"},
		{opensslKey + opensslKey, "two private keys"},
		{strings.Replace(opensslKey, "MC4", "MC5", 1), "damaged"},
		{opensslKey[:60], "damaged"},
		{strings.Repeat("x", maxKeyFile+1), "larger than the limit"},
	} {
		if _, err := parseKey([]byte(test.text)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%.60q: got error %v, want %q", test.text, err, test.want)
		}
	}
}

// inUTF16 encodes text as UTF-16, as redirection with > does in PowerShell.
func inUTF16(text string) string {
	var b []byte
	for _, r := range text {
		b = append(b, byte(r), byte(r>>8))
	}
	return string(b)
}

func newKey(t *testing.T, seed byte) ed25519.PrivateKey {
	t.Helper()
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))
}

func TestACertificateIsValidOnlyForItsHost(t *testing.T) {
	for _, test := range []struct {
		host            string
		names, notNames []string
	}{
		{"a.example", []string{"a.example"}, []string{"b.example", "b.a.example", "10.0.0.1", "localhost"}},
		{"10.0.0.1", []string{"10.0.0.1"}, []string{"10.0.0.2", "a.example"}},
		{"fd00::1", []string{"fd00::1"}, []string{"::1"}},
		{"localhost", []string{"localhost", "127.0.0.1", "::1"}, []string{"127.0.0.2", "a.example"}},
		{"127.0.0.2", []string{"localhost", "127.0.0.2"}, []string{"127.0.0.3"}},
	} {
		key := newKey(t, 1)
		c, err := Certificate(key, test.host)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := Certificate(key, test.host); err != nil || !bytes.Equal(again.Certificate[0], c.Certificate[0]) {
			t.Errorf("%s: the certificate differs when it is created again: %v", test.host, err)
		}
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM(PEM(c.Certificate[0])) {
			t.Fatal("the certificate is not valid PEM")
		}
		for _, name := range test.names {
			if _, err := c.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name}); err != nil {
				t.Errorf("the certificate for %s is not valid for %s: %v", test.host, name, err)
			}
		}
		for _, name := range test.notNames {
			if _, err := c.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name}); err == nil {
				t.Errorf("the certificate for %s was accepted for %s", test.host, name)
			}
			if err := vouch(t, key, c, roots, name); err == nil {
				t.Errorf("the certificate for %s can sign a certificate for %s", test.host, name)
			}
		}
	}
}

// vouch signs a certificate for another host with the given certificate's key, and returns the result of verifying it.
func vouch(t *testing.T, key ed25519.PrivateKey, by tls.Certificate, roots *x509.CertPool, host string) error {
	t.Helper()
	other := newKey(t, 9)
	leaf := template(Public(other))
	leaf.DNSNames, leaf.IPAddresses = []string{host}, nil
	if ip := net.ParseIP(host); ip != nil {
		leaf.DNSNames, leaf.IPAddresses = nil, []net.IP{ip}
	}
	der, err := x509.CreateCertificate(nil, leaf, by.Leaf, other.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	forged, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	_, err = forged.Verify(x509.VerifyOptions{Roots: roots, DNSName: host})
	return err
}

// handshake performs a TLS handshake between a server and a client with the given settings.
func handshake(t *testing.T, server, client *tls.Config) error {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	done := make(chan error, 1)
	go func() {
		a, err := ln.Accept()
		if err == nil {
			defer a.Close()
			err = tls.Server(a, server).HandshakeContext(t.Context())
		}
		done <- err
	}()
	b, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if err := tls.Client(b, client).HandshakeContext(t.Context()); err != nil {
		return err
	}
	return <-done
}

func TestOnlyThePinnedKeyCounts(t *testing.T) {
	server, other := newKey(t, 1), newKey(t, 2)
	c, err := Certificate(server, "a.example")
	if err != nil {
		t.Fatal(err)
	}
	public := func(k ed25519.PrivateKey) crypto.PublicKey { return k.Public().(ed25519.PublicKey) }
	config := &tls.Config{Certificates: []tls.Certificate{c}, MinVersion: tls.VersionTLS13}
	if err := handshake(t, config, Pinned(public(server))); err != nil {
		t.Error(err)
	}
	if err := handshake(t, config, Pinned(public(other))); err == nil ||
		!strings.Contains(err.Error(), "it presented the key "+crypto.FormatPublicKey(public(server))) {
		t.Errorf("with another key pinned, got %v; want an error that names the presented key", err)
	}
	stolen := c
	stolen.PrivateKey = other
	if err := handshake(t, &tls.Config{Certificates: []tls.Certificate{stolen}}, Pinned(public(server))); err == nil {
		t.Error("a certificate was accepted without its private key")
	}
}

// The replicas use these settings at both ends of their links, and Go clients use them too.
func TestTheKeyExchangeIsHybrid(t *testing.T) {
	key := newKey(t, 1)
	c, err := Certificate(key, "a.example")
	if err != nil {
		t.Fatal(err)
	}

	var used tls.CurveID
	server := Config(nil)
	server.Certificates = []tls.Certificate{c}
	server.VerifyConnection = func(s tls.ConnectionState) error {
		used = s.CurveID
		return nil
	}
	if err := handshake(t, server, Pinned(Public(key))); err != nil || used != tls.X25519MLKEM768 {
		t.Errorf("got the key exchange %v (%v), but docs/security.md promises X25519MLKEM768", used, err)
	}
}

// Record sizes matter because a reader gets one record at a time, and a writer makes a system call for each.
func TestTheFirstMessageIsNotCutIntoSmallRecords(t *testing.T) {
	key := newKey(t, 1)
	own, err := Certificate(key, "a.example")
	if err != nil {
		t.Fatal(err)
	}
	a, b := net.Pipe()
	var sender sync.WaitGroup
	defer sender.Wait()
	defer a.Close()
	message := make([]byte, 12<<10)
	sender.Go(func() {
		defer b.Close()
		if _, err := tls.Client(b, Pinned(key.Public().(ed25519.PublicKey))).Write(message); err != nil {
			t.Error(err)
		}
	})
	server := tls.Server(a, &tls.Config{Certificates: []tls.Certificate{own}, SessionTicketsDisabled: true})
	if n, err := server.Read(make([]byte, len(message))); n != len(message) {
		t.Errorf("the first record has %d of %d bytes: %v", n, len(message), err)
	}
}

func TestARenewedCertificateIsReadAgain(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		names := [2]string{filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key")}
		write := func(seed byte) []byte {
			key := newKey(t, seed)
			c, err := Certificate(key, "a.example")
			if err != nil {
				t.Fatal(err)
			}
			private, err := pemOfKey(key)
			if err != nil {
				t.Fatal(err)
			}
			for i, text := range [][]byte{append([]byte("\ufeff"), PEM(c.Certificate[0])...), []byte(inUTF16(string(private)))} {
				if err := os.WriteFile(names[i], text, 0o600); err != nil {
					t.Fatal(err)
				}
				if err := os.Chtimes(names[i], time.Time{}, time.Unix(int64(seed), 0)); err != nil {
					t.Fatal(err)
				}
			}
			return c.Certificate[0]
		}
		first := write(1)
		var failures []error
		r, err := NewRenewed(names[0], names[1], func(err error) { failures = append(failures, err) })
		if err != nil {
			t.Fatal(err)
		}
		second := write(2)
		if !bytes.Equal(r.Get().Certificate[0], first) {
			t.Error("the files were read again before lookEvery had passed")
		}
		time.Sleep(lookEvery) // This advances synctest's fake clock.
		if !bytes.Equal(r.Get().Certificate[0], second) || len(failures) > 0 {
			t.Errorf("the new certificate is not in use: %v", failures)
		}
		if err := os.WriteFile(names[1], []byte("half a ke"), 0o600); err != nil {
			t.Fatal(err)
		}
		time.Sleep(lookEvery)
		if !bytes.Equal(r.Get().Certificate[0], second) || len(failures) != 1 {
			t.Errorf("with a damaged key, got the failures %v; want one failure, and the previous certificate", failures)
		}
		if _, err := NewRenewed(names[0], filepath.Join(dir, "none"), nil); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("without a key file, got %v; want fs.ErrNotExist", err)
		}
	})
}

// TestOneAddressMakesFewConnectionsPerSecond also checks that other addresses are not affected, and that a handshake
// that would have to wait too long is refused.
func TestOneAddressMakesFewConnectionsPerSecond(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := NewThrottle().BySource().sources
		from := func(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 5} }
		began := time.Now()
		for range atOnce {
			if err := s.wait(t.Context(), from("10.0.0.1")); err != nil {
				t.Fatal(err)
			}
		}
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the first %d handshakes waited for %v, want no wait", atOnce, waited)
		}
		var done, refused atomic.Int32
		var wg sync.WaitGroup
		for range 10000 {
			wg.Go(func() {
				if s.wait(t.Context(), from("10.0.0.1")) == nil {
					done.Add(1)
				} else {
					refused.Add(1)
				}
			})
		}
		for _, ip := range []string{"10.0.0.2", "fd00::1"} {
			if err := s.wait(t.Context(), from(ip)); err != nil || time.Since(began) > 0 {
				t.Errorf("%s: got error %v after %v, want neither an error nor a wait", ip, err, time.Since(began))
			}
		}
		wg.Wait()
		if most := int32(perCore * cores() * int(maxWait/time.Second)); done.Load() > most+1 || done.Load() < most/2 ||
			time.Since(began) > maxWait {
			t.Errorf("%d handshakes were allowed and %d refused in %v, want at most %d allowed",
				done.Load(), refused.Load(), time.Since(began), most)
		}
		if a, b := evict.Source(from("fd00::1")), evict.Source(from("fd00::2:1")); a != b {
			t.Errorf("two addresses of one host have the different sources %s and %s", a, b)
		}
	})
}

// FuzzKeyFile checks that the key from any accepted file can be written and read back.
func FuzzKeyFile(f *testing.F) {
	text, err := pemOfKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(text)
	f.Add(append([]byte("\xef\xbb\xbfmine:\r\n"), text...))
	f.Fuzz(func(t *testing.T, text []byte) {
		key, err := parseKey(text)
		if err != nil {
			return
		}
		alone, err := pemOfKey(key)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := parseKey(alone); err != nil || !again.Equal(key) {
			t.Errorf("the key from %q does not survive a round trip: %v", text, err)
		}
	})
}
