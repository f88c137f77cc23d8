//go:build !quick

package etcdproxy

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// probePort adds a port for probes to o, and returns a client of it.
func probePort(t *testing.T, o *Options) *running {
	ln := testport.Listen(t)
	o.Probes = append(o.Probes, door.Port{Listener: ln})
	return &running{t: t, addr: ln.Addr().String()}
}

func TestAProxyThatStartsDuringAnOutageIsAliveButNotReady(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "state_machine: etcd\nview_change_timeout: 2\ndurability: disk")
		l := &lab{Cluster: c, t: t, name: "admin", key: c.Admin}
		l.StopReplica(2)
		l.StopReplica(3)
		o := Options{Client: l.client(), Name: l.name, Config: l.Config, Logger: slog.New(slog.DiscardHandler)}
		ln, probes, ended := testport.Listen(t), probePort(t, &o), make(chan error)
		ctx, stop := context.WithCancel(t.Context())
		go func() { ended <- Serve(ctx, []door.Port{{Listener: ln}}, o) }()
		api := &running{t: t, addr: ln.Addr().String()}
		for _, p := range []*running{api, probes, api} {
			began := time.Now()
			p.want(200, "ok", "/livez", "")
			p.want(503, "no leader", "/readyz", "")
			p.want(503, "RAFT NO LEADER", "/health", "")
			p.want(200, "pbft_proxy_ready 0", "/metrics", "")
			if took := time.Since(began); took >= time.Second {
				t.Errorf("the probes waited for %v", took)
			}
			time.Sleep(connectInterval)
		}
		api.want(503, "no leader", "/v3/kv/range", `{"key":"aw=="}`, "Grpc-Metadata-Hasleader", "true")
		probes.want(404, "", "/v3/kv/range", `{"key":"aw=="}`)
		l.RestartAll()
		testport.Until(t, "the proxy is ready", func() bool { return probes.send("/readyz", "").StatusCode == 200 })
		api.want(200, "revision", "/v3/kv/put", `{"key":"aw=="}`)
		stop()
		must(0, <-ended)(t)
	})
}

func TestRefusedCallersAreCountedAndLoggedAtALimitedRate(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		file, log := selfSigned(t), must(os.Create(filepath.Join(t.TempDir(), "log")))(t)
		defer func() { _ = log.Close() }()
		o := Options{Logger: slog.New(slog.NewTextHandler(log, nil))}
		l.tls = must((&door.Certificates{CertFile: file, KeyFile: file, CAFile: file}).Load(o.Logger))(t)
		probes := probePort(t, &o)
		p := must(l.tryStart(o))(t)
		time.Sleep(certificateLife + time.Second)
		for range 3 {
			must(testport.Dial(t.Context(), p.addr))(t).Close() // A load balancer's check is no refusal.
			p.want(400, "TLS", "/livez", "")
			if p.accepts(file) || p.accepts() {
				t.Error("a caller without a valid certificate was accepted")
			}
		}
		time.Sleep(time.Second)
		text := string(must(os.ReadFile(log.Name()))(t))
		if strings.Count(text, "\n") != 3 || !strings.Contains(text, "expired") {
			t.Errorf("the log is %q, want one line for each reason", text)
		}
		for _, reason := range []string{"certificate", "handshake", "protocol"} {
			probes.want(200, `pbft_proxy_connections_refused_total{reason="`+reason+`"} 3`, "/metrics", "")
		}
		probes.want(200, "ok", "/readyz", "")
	})
}

// accepts reports whether the proxy serves a caller that has the certificates in the files.
func (r *running) accepts(files ...string) bool {
	web := testport.Transport()
	defer web.CloseIdleConnections()
	web.TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	for _, file := range files {
		web.TLSClientConfig.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(file, file))(r.t)}
	}
	answer, err := (&http.Client{Transport: web}).Get("https://" + r.addr + "/livez")
	return err == nil && answer.Body.Close() == nil
}

func TestRevokedCertificatesAndOtherHostsAreRefused(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		file := selfSigned(t)
		own := must(tls.LoadX509KeyPair(file, file))(t)
		own.Leaf.KeyUsage, own.Leaf.SubjectKeyId = x509.KeyUsageCRLSign, []byte{1}
		list := func(entries ...x509.RevocationListEntry) []byte {
			template := &x509.RevocationList{Number: own.Leaf.SerialNumber, RevokedCertificateEntries: entries}
			template.ThisUpdate, template.NextUpdate = time.Now(), time.Now()
			return must(x509.CreateRevocationList(nil, template, own.Leaf, own.PrivateKey.(crypto.Signer)))(t)
		}
		asPEM := func(der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}) }
		revoked := list(x509.RevocationListEntry{SerialNumber: own.Leaf.SerialNumber, RevocationTime: time.Now()})
		for name, c := range map[string]struct {
			crl  []byte
			host string
		}{
			"valid": {list(), "127.0.0.1"}, "other host": {list(), "a.example"}, "revoked": {revoked, "127.0.0.1"},
			"revoked in PEM": {append(asPEM(list()), asPEM(revoked)...), "127.0.0.1"},
		} {
			all := door.Certificates{CertFile: file, KeyFile: file, CAFile: file, CRLFile: file + name}
			all.Hostnames = []string{c.host}
			must(0, os.WriteFile(all.CRLFile, c.crl, 0o600))(t)
			l.tls = must(all.Load(slog.Default()))(t)
			if got := l.start().accepts(file); got != (name == "valid") {
				t.Errorf("%s: accepted is %v", name, got)
			}
		}
	})
}

func TestProxiesAgreeOnTheAdvertisedMembers(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		urls := []string{"http://a.example:2379", "http://b.example:2379"}
		for i, own := range urls {
			p := must(l.tryStart(Options{URL: own, Advertised: urls}))(t)
			list := must(pb.NewClusterClient(p.conn).MemberList(t.Context(), &pb.MemberListRequest{}))(t)
			listed := func(m *pb.Member, url string) bool { return m.Name != "" && m.ClientURLs[0] == url }
			if !slices.EqualFunc(list.Members, urls, listed) || list.Members[i].ID != list.Header.MemberId ||
				list.Members[1-i].ID == list.Header.MemberId {
				t.Errorf("the proxy at %s lists %v", own, list)
			}
			p.want(200, "", "/version", "", "Host", "b.example:2379")
		}
	})
}
