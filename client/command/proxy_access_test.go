//go:build !quick && unix

package command

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/testing/testpki"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// These are the things that can become of a stranger.
const (
	noProxy    = "no proxy"    // The proxy refuses to start.
	turnedAway = "turned away" // The proxy, or the mode of its socket, admits only callers with credentials.
	getsIn     = "gets in"
)

// A launch is a run of "pbft serve" on real sockets. Whatever TCP address it names, it listens on the loopback one.
type launch struct {
	*testbed
	signals chan os.Signal
	opened  chan net.Listener
	ended   chan int
}

func launchProxy(args ...string) *launch {
	l := &launch{
		testbed: newTestbed(""), signals: make(chan os.Signal), opened: make(chan net.Listener, 4), ended: make(chan int),
	}
	l.program.signals = l.signals
	l.listen = func(network, addr string) (net.Listener, error) {
		if network == "tcp" {
			addr = "127.0.0.1:0"
		}
		ln, err := net.Listen(network, addr)
		if err == nil {
			l.opened <- ln
		}
		return ln, err
	}
	go func() { l.ended <- l.main(append(args, "--stop-delay=0")) }()
	return l
}

// address returns the proxy's first address, or nil if it has refused to start.
func (l *launch) address(t *testing.T) net.Addr {
	t.Helper()
	select {
	case ln := <-l.opened:
		t.Cleanup(func() {
			select {
			case l.signals <- syscall.SIGTERM:
				<-l.ended
			case code := <-l.ended:
				t.Errorf("the proxy has ended by itself, with exit code %d: %s", code, &l.stderr)
			}
		})
		return ln.Addr()
	case code := <-l.ended:
		if code != exitUsage {
			t.Fatalf("the proxy ended with exit code %d: %s", code, &l.stderr)
		}
		return nil
	}
}

// A visitor calls a proxy with the credentials that it has.
type visitor struct {
	addr     net.Addr
	etcd     bool
	tls      *tls.Config // tls is nil for plain text.
	password string
}

// call returns the status and the body of the response, or 0 if the connection fails.
func (v visitor) call(path, body, authorization string) (status int, text []byte) {
	transport := &http.Transport{TLSClientConfig: v.tls, DisableKeepAlives: true}
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		return net.Dial(v.addr.Network(), v.addr.String())
	}
	url, method := "http://127.0.0.1", http.MethodGet
	if v.tls != nil {
		url = "https://127.0.0.1"
	}
	if body != "" {
		method = http.MethodPost
	}

	request := sure(http.NewRequest(method, url+path, strings.NewReader(body)))
	if authorization != "" {
		request.Header.Set("Authorization", authorization)
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return 0, nil
	}
	defer response.Body.Close()
	text, _ = io.ReadAll(response.Body) // The status decides.
	return response.StatusCode, text
}

// isServed reports whether the visitor can read.
func (v visitor) isServed() bool {
	path, body, authorization := "/v1/clients/7", "", ""
	if v.password != "" {
		authorization = "Bearer " + users.FirstUser + ":" + v.password
	}
	if v.etcd {
		path, body = "/v3/kv/range", `{"key":"aw=="}`
	}
	if v.etcd && v.password != "" {
		var granted struct{ Token string }
		_, text := v.call("/v3/auth/authenticate", fmt.Sprintf(`{"name":%q,"password":%q}`, users.FirstUser, v.password), "")
		_ = json.Unmarshal(text, &granted) // Without a token, the call below fails.
		authorization = granted.Token
	}

	status, _ := v.call(path, body, authorization)
	return status == http.StatusOK
}

// startForProxies starts a cluster that suits both proxies, and changes to its directory, which keeps the paths of
// sockets short.
func startForProxies(t *testing.T) *running {
	r := withFiles(t, replicatest.StartSigned(t, 1, "state_machine: etcd"))
	t.Chdir(filepath.Dir(r.file))
	return r
}

const testPassword = "0123456789abcdef0123456789abcdef"

func TestAStrangerGetsInOnlyIfTheOperatorSaysSo(t *testing.T) {
	key, pki := startForProxies(t).grantKey(t, "web", "--ids", "256"), testpki.NewFiles(t)
	defer syscall.Umask(syscall.Umask(0))
	hash := sure(bcrypt.GenerateFromPassword([]byte(testPassword), bcrypt.MinCost))
	if err := os.WriteFile("web.users", append([]byte(users.FirstUser+":"), hash...), 0o600); err != nil {
		t.Fatal(err)
	}

	const anonymous, passwords = " --allow-anonymous", " --users-file web.users"
	ownTLS := " --cert-file " + pki.Cert + " --key-file " + pki.Key
	certificates := ownTLS + " --trusted-ca-file " + pki.CA

	const no, away, in = noProxy, turnedAway, getsIn
	listeners := []string{"127.0.0.1:1", "0.0.0.0:1", "http://127.0.0.1:1", "https://0.0.0.0:1", "unix:sock", "unix:@sock"}
	for flags, fates := range map[string][]string{
		"":                           {no, no, no, no, away, no},
		"--allow-anonymous=false":    {no, no, no, no, away, no},
		ownTLS:                       {no, no, no, no, away, no},
		passwords:                    {away, no, away, no, away, no},
		ownTLS + passwords:           {away, away, no, away, away, no},
		certificates:                 {away, away, no, away, away, no},
		certificates + passwords:     {away, away, no, away, away, no},
		anonymous:                    {in, in, in, no, away, no},
		anonymous + ownTLS:           {in, in, no, in, away, no},
		anonymous + passwords:        {no, no, no, no, no, no},
		anonymous + certificates:     {no, no, no, no, no, no},
		anonymous + " --users-file=": {no, no, no, no, no, no},
		ownTLS + passwords + " --trusted-ca-file=": {no, no, no, no, no, no},
		passwords + " --allow-plaintext-passwords": {away, away, away, no, away, no},
	} {
		for i, listener := range listeners {
			for _, api := range []string{"--listen", "--etcd", "--listen-client-urls"} {
				t.Run("", func(t *testing.T) {
					line := api + " " + listener + " " + flags
					if got := fateOfStranger(t, pki, key, strings.Fields(line)); got != fates[i] {
						t.Errorf("%s: the stranger's fate is %q, want %q", line, got, fates[i])
					}
				})
			}
		}
	}
}

// fateOfStranger starts a proxy, and calls it without credentials once it has served a caller who has them.
func fateOfStranger(t *testing.T, pki *testpki.Files, key string, flags []string) string {
	addr := launchProxy(append([]string{"serve", "--key", key}, flags...)...).address(t)
	if addr == nil {
		return noProxy
	}

	stranger := visitor{addr: addr, etcd: flags[0] != "--listen"}
	member := stranger
	if slices.Contains(flags, "--cert-file") {
		stranger.tls = pki.Caller(tls.Certificate{})
		member.tls = pki.Caller(pki.Root.Issue(2, time.Hour))
	}
	if slices.Contains(flags, "--users-file") {
		member.password = testPassword
	}
	testport.Until(t, "a caller with credentials is served", member.isServed)

	// The test owns the socket, so only the mode can tell whether another user could connect.
	canConnect := addr.Network() != "unix" || sure(os.Stat(addr.String())).Mode().Perm()&0o007 != 0
	if canConnect && stranger.isServed() {
		return getsIn
	}
	return turnedAway
}

var printedCommand = regexp.MustCompile(`(?m)^client: {3}client (.*)$`)

func TestTheCommandsInARefusalGiveAProxyWithAPassword(t *testing.T) {
	startForProxies(t)
	for line, call := range map[string]string{
		"serve":                `curl -K (\S+)\.curl http://127.0.0.1:8080/\n`,
		"serve --listen :8090": `curl -K (\S+)\.curl http://127.0.0.1:8090/\n`,
		"serve --etcd :2379":   `cat (\S+)\.secret\)" etcdctl --endpoints http://127.0.0.1:2379 --user app`,
	} {
		t.Run(line, func(t *testing.T) {
			b := newTestbed("")
			b.want(t, exitUsage, strings.Fields(line)...)
			commands := printedCommand.FindAllStringSubmatch(b.stderr.String(), -1)
			name := regexp.MustCompile(call).FindStringSubmatch(b.stderr.String())
			if len(commands) != 2 || name == nil {
				t.Fatalf("the refusal is %s, want two commands and a call", &b.stderr)
			}

			newTestbed("").want(t, exitOK, strings.Fields(commands[0][1])...)
			addr := launchProxy(strings.Fields(commands[1][1])...).address(t)
			if addr == nil {
				t.Fatalf("%q was refused", commands[1][1])
			}

			stranger := visitor{addr: addr, etcd: strings.Contains(line, "etcd")}
			member := stranger
			member.password = strings.TrimSpace(string(sure(os.ReadFile(name[1] + ".secret"))))
			testport.Until(t, "the new password works", member.isServed)
			if stranger.isServed() {
				t.Error("a stranger was served")
			}
			if status, _ := member.call("/", "", "Bearer app:"+member.password); !member.etcd && status != http.StatusOK {
				t.Errorf("the suggested call has the status %d", status)
			}
		})
	}
}

func TestTheCommandsInARefusalKeepWhatTheOperatorHasAskedFor(t *testing.T) {
	r := startForProxies(t)
	adviceFor := func(line string) string {
		b := newTestbed("")
		b.want(t, exitUsage, strings.Fields(line)...)
		return b.stderr.String()
	}

	got := adviceFor("-c ./pbft.yaml --key admin.pem serve --etcd :2379 --read-only --access-log calls.log")
	want := regexp.MustCompile(`(?s)client -c ./pbft.yaml grant web-.*client -c ./pbft.yaml --key web-\S+ serve ` +
		`--etcd 127.0.0.1:2379 (--access-log calls.log |--read-only ){2}--users-file`)
	if !want.MatchString(got) {
		t.Errorf("the advice has lost a flag, or recommends the administrator's key:\n%s", got)
	}

	marked := *r.Config
	marked.HadPasswords = true
	dir := t.TempDir()
	for name, text := range map[string][]byte{"pbft.yaml": sure(marked.YAML()), users.ImportedFile: nil} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	key := r.grantKey(t, "web")
	for _, address := range []string{":2379", "unix:sock"} {
		got := adviceFor("-c " + dir + "/pbft.yaml --key " + key + " serve --etcd " + address)
		if !strings.Contains(got, filepath.Join(dir, users.ImportedFile)) || strings.Contains(got, "--generate-password") {
			t.Errorf("the advice would lock the imported users out:\n%s", got)
		}
	}
}

func TestAProxyNeverFallsBackToTheAdministratorsKey(t *testing.T) {
	startForProxies(t)
	for flags, variable := range map[string]string{
		"--allow-anonymous": "", "--key= --listen unix:sock": "", "--etcd unix:sock": "", "--listen unix:sock": "admin.pem",
	} {
		t.Setenv("PBFT_KEY", variable)
		l := launchProxy(strings.Fields("serve " + flags)...)
		if l.address(t) != nil || !strings.Contains(l.stderr.String(), "needs a key of its own") {
			t.Fatalf("%s: the proxy did not ask for a key of its own", flags)
		}
	}
}

func TestAnEmptyAddressDoesNotMeanEveryInterface(t *testing.T) {
	key := startForProxies(t).grantKey(t, "web")
	if addr := launchProxy("serve", "--key", key, "--allow-anonymous", "--listen=").address(t); addr != nil {
		t.Errorf("the proxy listens at %v", addr)
	}
}

func TestAProxyServesImportedDataOnlyWithPasswords(t *testing.T) {
	r := startForProxies(t)
	key, marked := r.grantKey(t, "web"), *r.Config
	marked.HadPasswords = true
	if err := os.WriteFile(r.file, sure(marked.YAML()), 0o600); err != nil {
		t.Fatal(err)
	}

	for flags, starts := range map[string]bool{
		"--listen unix:a": false, "--etcd unix:b": false, "--etcd unix:c --allow-anonymous": true,
		"--etcd unix:d --users-file users.htpasswd --generate-password": true,
	} {
		if addr := launchProxy(strings.Fields("serve --key " + key + " " + flags)...).address(t); (addr != nil) != starts {
			t.Errorf("%s: the proxy for imported data listens at %v", flags, addr)
		}
	}
}

func TestSIGHUPDoesNotStopAProxy(t *testing.T) {
	key := startForProxies(t).grantKey(t, "web")
	for _, api := range []string{"--listen", "--etcd"} {
		l := launchProxy("serve", "--key", key, "--allow-anonymous", api, "127.0.0.1:1")
		caller := visitor{addr: l.address(t), etcd: api == "--etcd"}
		testport.Until(t, "the proxy serves", caller.isServed)

		for range 2 { // The second signal is taken only if the first has been ignored.
			select {
			case l.signals <- syscall.SIGHUP:
			case code := <-l.ended:
				go func() { l.ended <- code }()
				t.Fatalf("%s: SIGHUP has stopped the proxy", api)
			}
		}
		testport.Until(t, "the proxy still serves", caller.isServed)
	}
}
