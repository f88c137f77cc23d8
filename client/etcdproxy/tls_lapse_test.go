//go:build !quick

package etcdproxy

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/testing/testpki"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// lapsed is part of the error for a certificate that has lapsed.
const lapsed = "connect again"

func (l *lab) startWithCertificates() (*running, *testpki.Files) {
	f := testpki.NewFiles(l.t)
	c := door.Certificates{CertFile: f.Cert, KeyFile: f.Key, CAFile: f.CA, CRLFile: f.CRL}
	l.tls = must(c.Load(slog.New(slog.DiscardHandler)))(l.t)
	return l.start(), f
}

func (r *running) dialTLS(config *tls.Config) *grpc.ClientConn {
	conn := must(grpc.NewClient("passthrough:///"+r.addr, grpc.WithContextDialer(testport.Dial),
		grpc.WithTransportCredentials(credentials.NewTLS(config))))(r.t)
	r.t.Cleanup(func() { conn.Close() })
	return conn
}

// wantLapse makes a JSON call, which must end because its certificate has lapsed.
func (r *running) wantLapse(config *tls.Config, path, body string) {
	web := testport.Transport()
	web.TLSClientConfig = config
	client := http.Client{Transport: web, Timeout: testport.Patience}

	response, err := client.Post("https://"+r.addr+path, "", strings.NewReader(body))
	if err != nil {
		r.t.Errorf("%s: %v", path, err)
		return
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); !strings.Contains(string(text), lapsed) {
		r.t.Errorf("%s ended with %s", path, text)
	}
}

func TestALapsedCertificateLosesItsWatchesAndCalls(t *testing.T) {
	for name, prepare := range testpki.Lapses {
		t.Run(name, func(t *testing.T) {
			withoutKeys(t, func(t *testing.T, l *lab) {
				p, f := l.startWithCertificates()
				certificate, lapse := prepare(t, f)
				conn := p.dialTLS(f.Caller(certificate))
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()

				var waiting sync.WaitGroup
				watch := must(pb.NewWatchClient(conn).Watch(ctx))(t)
				waiting.Go(func() { wantError(t, errorOf(watch.Recv()), codes.Unavailable, lapsed) })
				waiting.Go(func() { p.wantLapse(f.Caller(certificate), "/v3/watch", `{"create_request":{"key":"aw=="}}`) })
				time.Sleep(time.Second)

				lapse()
				began := time.Now()
				waiting.Wait()
				if time.Since(began) > time.Second {
					t.Errorf("the watches ended only after %v", time.Since(began))
				}
				_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k")})
				wantError(t, err, codes.Unavailable, lapsed)
			})
		})
	}
}

func TestALapsedCertificateStopsWaitingForALock(t *testing.T) {
	p, f := inRealTime(t).startWithCertificates()
	config := f.Caller(f.Root.Issue(2, time.Hour))
	conn := p.dialTLS(config)
	lock := func(lease int64) error {
		return errorOf(v3lockpb.NewLockClient(conn).Lock(t.Context(), &v3lockpb.LockRequest{Name: []byte("l"), Lease: lease}))
	}
	for lease := range int64(3) {
		must(pb.NewLeaseClient(conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: lease + 1, TTL: 600}))(t)
	}
	must(0, lock(1))(t)

	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() { wantError(t, lock(2), codes.Unavailable, lapsed) })
	waiting.Go(func() { p.wantLapse(config.Clone(), "/v3/lock/lock", `{"name":"bA==","lease":3}`) })
	testport.Until(t, "both callers wait for the lock", func() bool {
		all := &pb.RangeRequest{Key: []byte("l"), RangeEnd: []byte("m")}
		return must(pb.NewKVClient(conn).Range(t.Context(), all))(t).GetCount() == 3
	})
	f.Revoke(f.Root.List(2))
}
