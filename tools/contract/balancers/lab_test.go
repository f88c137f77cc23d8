//go:build linux

package balancers

import (
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

var (
	bin  = flag.String("bin", "", "the directory of pbft and pbftd")
	root = flag.String("root", "/", "the directory into which the balancers' packages were unpacked")

	traefik = flag.String("traefik", "traefik", "the path of Traefik, which Debian lacks")
)

// patience only turns a hang into a failure.
const patience = 3 * time.Minute

// These are the ports in the configurations.
const (
	jsonPort = 8000
	grpcPort = 8001
	etcdPort = 2300
)

// A lab is a cluster with keys, two proxies that share a name, and a balancer.
type lab struct {
	*cluster.Cluster
	t   *testing.T
	ctx context.Context

	balancer string
	proxies  [2]*cluster.Process
	tls      *tls.Config // tls trusts the proxies' certificate, and is nil unless they are protected.
}

var balancers = []string{"nginx", "haproxy", "caddy", "traefik"}

// A protection says whether the proxies require TLS and passwords.
type protection string

const (
	plain     protection = "plain"
	protected protection = "protected"
)

// behindEach runs a test behind each balancer. Proxies for JSON and gRPC are protected.
func behindEach(t *testing.T, app string, test func(*lab)) {
	how := protected
	if app == "etcd" {
		how = plain
	}
	behind(t, balancers, app, how, test)
}

func behind(t *testing.T, balancers []string, app string, how protection, test func(*lab)) {
	if *bin == "" {
		t.Skip("run this test with: bash .ci/run balancers")
	}
	for _, balancer := range balancers {
		t.Run(balancer+" "+string(how), func(t *testing.T) { test(newLab(t, app, balancer, how)) })
	}
}

func newLab(t *testing.T, app, balancer string, how protection) *lab {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	l := &lab{t: t, ctx: ctx, balancer: balancer}

	var err error
	l.Cluster, err = cluster.New(ctx, cluster.Options{
		Dir: t.TempDir(), App: app, StartLimit: patience,
		Programs: cluster.Programs{
			"pbft":    filepath.Join(*bin, "pbft"),
			"pbftd":   filepath.Join(*bin, "pbftd"),
			"nginx":   filepath.Join(*root, "usr/sbin/nginx"),
			"haproxy": filepath.Join(*root, "usr/sbin/haproxy"),
			"caddy":   filepath.Join(*root, "usr/bin/caddy"),
			"traefik": *traefik,
		},
	})
	l.must(err)
	t.Cleanup(l.Close)
	l.must(l.Start(ctx))
	l.must(l.Await(ctx, func() error { return l.Grant(ctx, "web") }))

	if how == protected {
		l.protect()
	}
	for i := range l.proxies {
		l.startProxy(i)
	}
	l.startBalancer()
	return l
}

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// at returns the address that stands for a port of 127.0.0.1 in the configurations.
func (l *lab) at(port int) string { return fmt.Sprint(l.Address(l.Replicas), ":", port) }

// call makes a JSON call, which is a GET if body is nil.
func (l *lab) call(port int, path string, body []byte, answer any) error {
	return l.Call(l.ctx, cluster.Caller{Endpoint: l.asUser(port)}, path, body, answer)
}

// start runs a server, and waits until it is ready at the given port.
func (l *lab) start(port int, command string, args ...string) *cluster.Process {
	cmd := l.Command(command, args...)
	cmd.Env = append(cmd.Environ(), "XDG_CONFIG_HOME="+l.Dir, "XDG_DATA_HOME="+l.Dir) // Caddy saves files there.
	p, err := l.Spawn(cluster.Clients, fmt.Sprint(command, port), cmd)
	l.must(err)
	l.t.Cleanup(func() {
		if l.t.Failed() {
			l.t.Logf("the log of %s ends with:\n%s", p, cluster.Tail(p.Log()))
		}
	})

	l.must(l.Await(l.ctx, func() error {
		l.must(p.Check())
		return l.checkReady(port)
	}))
	return p
}

// checkReady uses a new connection, because Traefik never routes one that it has accepted before reading its routes.
func (l *lab) checkReady(port int) error {
	scheme := "http://"
	if l.usesTLS(port) {
		scheme = "https://"
	}

	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: l.tls}, Timeout: patience}
	response, err := client.Get(scheme + l.at(port) + "/readyz")
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("/readyz at port %d answers %s", port, response.Status)
	}
	return nil
}

func (l *lab) startProxy(i int, more ...string) {
	port := 8080 + 10*i
	flags := []string{"--listen", l.at(port)}
	if l.App == "etcd" {
		port = 2379 + 100*i
		flags = []string{"--etcd", l.at(port), "--listen-metrics-urls", "http://" + l.at(port+2)}
		flags = append(flags, "--listen-ready-urls", l.at(port+3))
	}
	if l.tls != nil {
		flags = append(flags, "--cert-file", "server.crt", "--key-file", "server.key", "--users-file", "users")
	} else {
		flags = append(flags, "--allow-anonymous")
	}
	l.proxies[i] = l.start(port, "pbft", slices.Concat([]string{"serve", "--key", "web.pem"}, flags, more)...)
}

func (l *lab) restartProxy(i int) {
	l.must(l.proxies[i].Signal(syscall.SIGTERM))
	l.must(l.proxies[i].Wait(l.ctx, patience))
	l.startProxy(i)

	if l.balancer == "caddy" || l.balancer == "traefik" { // The manual asks for this pause.
		time.Sleep(time.Second)
	}
}

func (l *lab) startBalancer() {
	port := jsonPort
	if l.App == "etcd" {
		port = etcdPort
	}

	switch l.balancer {
	case "haproxy":
		l.start(port, "haproxy", "-db", "-f", l.configure("haproxy/haproxy.cfg", "user haproxy", ""))
	case "caddy":
		l.start(port, "caddy", "run", "--config", l.configure("caddy/Caddyfile"))
	case "traefik":
		routes := l.configure("traefik/pbft.yml")
		l.start(port, "traefik", "--configfile", l.configure("traefik/traefik.yml", "/etc/traefik/pbft.yml", routes))
	default:
		l.startNginx(port)
	}
}

func (l *lab) startNginx(port int) {
	temporary := ""
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		temporary += fmt.Sprintf("%s_temp_path %s;", kind, l.Path(kind))
	}
	module := filepath.Join(*root, "usr/lib/nginx/modules/ngx_stream_module.so")
	file := l.configure("nginx/nginx.conf",
		"include /etc/nginx/modules-enabled/*.conf", "load_module "+module,
		"user www-data;", "daemon off; master_process off;",
		"/run/nginx.pid", l.Path("nginx.pid"),
		"/var/log/nginx/error.log", "stderr",
		"http {", "http {"+temporary)
	l.start(port, "nginx", "-e", "stderr", "-c", file)
}

// configure copies a configuration. It moves it to the lab's address, and makes the replacements that let the balancer
// run without being installed.
func (l *lab) configure(name string, replacements ...string) (path string) {
	text, err := os.ReadFile(filepath.Join("../../../deploy", name))
	l.must(err)

	if l.tls != nil {
		text = []byte(withTLS(string(text)))
	}

	replacements = append(replacements, "/etc/pbft/proxies.crt", l.Path("server.crt"))
	replacer := strings.NewReplacer(append(replacements, "127.0.0.1", l.Address(l.Replicas))...)
	path = l.Path(filepath.Base(name))
	l.must(os.WriteFile(path, []byte(replacer.Replace(string(text))), 0o600))
	return path
}
