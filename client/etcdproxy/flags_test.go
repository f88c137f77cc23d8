//go:build !quick

package etcdproxy

import (
	"cmp"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// parse treats a command line as "pbftd etcd ." does.
func parse(line string) (*Flags, error) {
	f, fs := &Flags{Listen: []string{"127.0.0.1:2379"}}, pflag.NewFlagSet("", pflag.ContinueOnError)
	f.Define(fs)
	err := cmp.Or(fs.Parse(strings.Fields(line)), f.ReadEnv())
	f.StandInForEtcd(".")
	return f, cmp.Or(err, f.Check(slog.New(slog.DiscardHandler)))
}

func TestStrictChangesOnlyTheDefaultOfTheProgressInterval(t *testing.T) {
	for line, want := range map[string]string{"": "5s", "--strict": "10m0s", "--strict --" + notifyFlag + " 5s": "5s"} {
		if f, err := parse(line); err != nil || f.options.NotifyInterval.String() != want {
			t.Errorf("%q gave %v and the error %v, want %s", line, f.options.NotifyInterval, err, want)
		}
	}
}

const certified = "--cert-file c --key-file k --trusted-ca-file a "

func TestUnsafeOrUselessFlagsAreRefused(t *testing.T) {
	for line, want := range map[string]string{
		certified + "--listen-client-urls https://[::1]:1,http://0.0.0.0:2": "whoever can reach http://0.0.0.0",
		certified + "--listen-client-urls http://127.0.0.1:1":               "asks for plaintext",

		"--tls-cert c --tls-key k --client-ca a":     "cannot load the certificate c with the key k",
		"--listen-client-http-urls http://0.0.0.0:1": "whoever can reach http://0.0.0.0",
		"--listen-client-urls=":                      "at least one URL",
		"--listen-metrics-urls https://[::1]:1":      "asks for TLS",
		"--client-cert-auth":                         "must be given together",
		"--client-crl-file f":                        "must be given together",
		"--advertise-client-urls a.example:2379":     "a scheme, a host and a port",
		"--advertise-client-urls http://a:1/v3":      "a scheme, a host and a port",
		"--advertise-client-urls http://a:65536":     "65535",
		"--tls-min-version TLS1.1":                   "TLS1.2 or TLS1.3",
		"--cipher-suites ROT13":                      "ROT13",
	} {
		if _, err := parse(line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

func TestTheCommandLineOverridesEtcdsVariables(t *testing.T) {
	t.Setenv("ETCD_NAME", "variable")
	t.Setenv("ETCD_LISTEN_CLIENT_URLS", "http://localhost:1, unix:socket")
	if f, err := parse("--name flag"); err != nil || f.options.MemberName != "flag" || len(f.api) != 2 {
		t.Errorf("got the name %q, the addresses %v and the error %v", f.options.MemberName, f.api, err)
	}
}

// A fakeListener only has an address.
type fakeListener struct {
	net.Listener
	addr net.Addr
}

func (l fakeListener) Addr() net.Addr { return l.addr }

func TestAProxyKnowsItsOwnURLAndWhetherThatIsAGuess(t *testing.T) {
	for _, c := range []struct{ listen, advertise, want string }{
		{"127.0.0.1:1", "", "https://127.0.0.1:1"},
		{"127.0.0.1:1", "https://127.0.0.2:1,https://127.0.0.1:1/", "https://127.0.0.1:1"},
		{"0.0.0.0:1", "https://balancer.example:2", "https://balancer.example:2"},
		{"0.0.0.0:1", "", "a guess"},
		{"[::]:1", "https://[::]:1", "a guess"},
		{"127.0.0.1:1,127.0.0.2:1", "", "a guess"},
	} {
		// The addresses are parsed although the certificates do not exist.
		f, _ := parse(certified + "--listen-client-urls=" + c.listen + " --advertise-client-urls=" + c.advertise)
		p, err := f.Open(func(network, text string) (net.Listener, error) {
			addr, err := net.ResolveTCPAddr(network, text)
			return fakeListener{addr: addr}, err
		})
		if err != nil {
			t.Fatal(err)
		}
		if p.guessed != (c.want == "a guess") || !p.guessed && p.URL != c.want {
			t.Errorf("%+v: the URL is %s, and guessed is %v", c, p.URL, p.guessed)
		}
	}
}

func TestVariablesThatHaveNoEffectAreNamed(t *testing.T) {
	t.Setenv("ETCD_INITIAL_CLUSTER", "a=http://127.0.0.1:2380")
	t.Setenv("ETCD_LISTEN_CLIENT_URLS", "http://127.0.0.1:1")
	f, err := parse("")
	var log strings.Builder
	f.WarnOfIgnoredEnv(slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil || !strings.HasSuffix(log.String(), "ignored=ETCD_INITIAL_CLUSTER\n") {
		t.Errorf("got the error %v and the log %q, want a warning about the initial cluster only", err, &log)
	}
}

func TestAProxyThatIsAdvertisedByNameKnowsItsPort(t *testing.T) {
	if got := ownURL([]string{"http://a:1", "http://a:2"}, []string{"http://127.0.0.1:2"}); got != "http://a:2" {
		t.Errorf("got %s, want http://a:2", got)
	}
}
