//go:build linux

package balancers

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// These are the ports of an ingress that passes everything to one backend, as the guides for gRPC suggest.
const (
	viaH2C = 2400
	viaTLS = 2401
)

const caddyGuide = `{
	admin off
	default_bind HOST
	servers {
		protocols h1 h2 h2c
	}
}
:2400 {
	reverse_proxy h2c://HOST:2379 {
		health_uri /readyz
		health_interval 100ms
	}
}
:2401 {
	reverse_proxy https://HOST:2579 {
		health_uri /readyz
		health_interval 100ms
		transport http {
			tls_trusted_ca_certs tls.crt
			tls_client_auth tls.crt tls.key
		}
	}
}
`

const traefikPorts = `global: {checkNewVersion: false}
entryPoints: {h2c: {address: "HOST:2400"}, tls: {address: "HOST:2401"}}
providers: {file: {filename: routes.yml}}
`

const traefikGuide = `http:
  routers:
    h2c: {entryPoints: [h2c], rule: 'PathPrefix("/")', service: h2c}
    tls: {entryPoints: [tls], rule: 'PathPrefix("/")', service: tls}
  services:
    h2c:
      loadBalancer:
        servers: [{url: "h2c://HOST:2379"}]
        healthCheck: {path: /readyz, interval: 100ms}
    tls:
      loadBalancer:
        servers: [{url: "https://HOST:2579"}]
        healthCheck: {path: /readyz, interval: 100ms}
        serversTransport: tls
  serversTransports:
    tls: {rootCAs: [tls.crt], certificates: [{certFile: tls.crt, keyFile: tls.key}]}
`

func TestAnIngressWorksAsItsOwnGuideConfiguresIt(t *testing.T) {
	behind(t, []string{"caddy", "traefik"}, "etcd", plain, func(l *lab) {
		l.startProxyWithTLS()
		l.startAsGuided()

		for _, port := range []int{viaH2C, viaTLS} {
			l.must(l.Await(l.ctx, func() error { return l.checkReady(port) }))
			l.checkEveryKindOfCall(port)
		}
	})
}

func (l *lab) startProxyWithTLS() {
	openssl := exec.CommandContext(l.ctx, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
		"ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=store", "-addext", "subjectAltName=IP:"+l.Address(l.Replicas),
		"-keyout", l.Path("tls.key"), "-out", l.Path("tls.crt"))
	l.must(openssl.Run())

	l.start(2581, "pbft", "serve", "--key", "web.pem", "--listen-client-urls", "https://"+l.at(2579),
		"--listen-metrics-urls", "http://"+l.at(2581),
		"--cert-file", "tls.crt", "--key-file", "tls.key", "--trusted-ca-file", "tls.crt")
}

func (l *lab) startAsGuided() {
	write := func(name, text string) string {
		l.must(os.WriteFile(l.Path(name), []byte(strings.ReplaceAll(text, "HOST", l.Address(l.Replicas))), 0o600))
		return l.Path(name)
	}

	if l.balancer == "caddy" {
		l.start(viaH2C, "caddy", "run", "--adapter", "caddyfile", "--config", write("guide", caddyGuide))
		return
	}
	write("routes.yml", traefikGuide)
	l.start(viaH2C, "traefik", "--configfile", write("guide.yml", traefikPorts))
}

// checkEveryKindOfCall makes calls that succeed, that fail, that stream in both directions, and that use JSON.
func (l *lab) checkEveryKindOfCall(port int) {
	conn := l.dial(port)
	kv := pb.NewKVClient(conn)
	key := fmt.Append(nil, "key", port)

	watch, err := pb.NewWatchClient(conn).Watch(l.ctx)
	l.must(err)
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}
	l.must(watch.Send(&pb.WatchRequest{RequestUnion: create}))
	_, err = watch.Recv()
	l.must(err)

	for i := range 20 {
		put := &pb.PutRequest{Key: key, Value: make([]byte, i*20_000)}
		if i%2 == 0 {
			_, err = kv.Put(l.ctx, put)
		} else {
			err = l.post(port, "/v3/kv/put", put)
		}
		l.must(err)

		seen, err := watch.Recv()
		l.must(err)
		if events := seen.GetEvents(); len(events) != 1 || len(events[0].GetKv().GetValue()) != len(put.GetValue()) {
			l.t.Fatalf("port %d: the watcher got %d events for put %d, or the wrong value", port, len(events), i)
		}

		_, err = kv.Put(l.ctx, &pb.PutRequest{Key: key, Lease: 1})
		if status.Code(err) != codes.NotFound {
			l.t.Fatalf("port %d: a put with an unknown lease got %v, want NOT_FOUND", port, err)
		}
	}
}
