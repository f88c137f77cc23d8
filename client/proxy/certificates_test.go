//go:build !quick

package proxy

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/pbft-go/pbft/client/door"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testpki"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func withCertificates(t *testing.T, test func(*testing.T, *running, *testpki.Files)) {
	var f *testpki.Files
	runProxy(t, setUp{adjust: func(t *testing.T, o *Options) {
		f = testpki.NewFiles(t)
		c := door.Certificates{CertFile: f.Cert, KeyFile: f.Key, CAFile: f.CA, CRLFile: f.CRL, PreferHTTP2: true}
		var err error
		o.TLS, err = c.Load(o.Logger)
		check(t, err)
		o.Origins = []string{ownOrigin}
	}}, func(t *testing.T, r *running) { test(t, r, f) })
}

// A holder calls a proxy over one connection for JSON, as a browser does, and one for gRPC.
type holder struct {
	addr string
	web  *http.Transport
	conn *grpc.ClientConn
}

func (r *running) holder(t *testing.T, config *tls.Config) *holder {
	h := &holder{addr: r.addr, web: testport.Transport()}
	h.web.TLSClientConfig = config.Clone()
	h.web.ForceAttemptHTTP2 = true
	h.web.DisableKeepAlives = false
	t.Cleanup(h.web.CloseIdleConnections)

	var err error
	h.conn, err = grpc.NewClient("passthrough:///"+r.addr, grpc.WithContextDialer(testport.Dial),
		grpc.WithTransportCredentials(credentials.NewTLS(config)))
	check(t, err)
	t.Cleanup(func() { h.conn.Close() })
	return h
}

// call returns the status and the body of the response, or else the error.
func (h *holder) call(method, path string, body io.Reader) string {
	request, _ := http.NewRequest(method, "https://"+h.addr+path, body)
	response, err := h.web.RoundTrip(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()

	text, _ := io.ReadAll(response.Body)
	return response.Status + " " + string(text)
}

func (h *holder) write(op string) string {
	return h.call("POST", "/request", strings.NewReader(`{"data":"`+op+`"}`))
}

func (h *holder) submit(t *testing.T, op string) error {
	_, err := pbftv1.NewClientServiceClient(h.conn).Submit(t.Context(), &pbftv1.SubmitRequest{Op: []byte(op)})
	return err
}

func isLapse(err error) bool {
	return status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), "connect again")
}

func TestALapsedCertificateLosesItsStreamsAndConnections(t *testing.T) {
	for name, prepare := range testpki.Lapses {
		t.Run(name, func(t *testing.T) {
			withCertificates(t, func(t *testing.T, r *running, f *testpki.Files) {
				certificate, lapse := prepare(t, f)
				config := f.Caller(certificate)
				present := &certificate
				config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return present, nil }
				alice := r.holder(t, config)
				bob := r.holder(t, f.Caller(f.Root.Issue(2, time.Hour)))

				lines := make(chan string, 1)
				go func() { lines <- alice.call("GET", "/v1/follow/log", nil) }()
				feed, err := pbftv1.NewFollowServiceClient(alice.conn).Follow(t.Context(), &pbftv1.FollowRequest{})
				check(t, err)
				others, err := pbftv1.NewFollowServiceClient(bob.conn).Follow(t.Context(), &pbftv1.FollowRequest{})
				check(t, err)
				check(t, alice.submit(t, "before"))

				lapse()
				began := time.Now()
				for err == nil {
					_, err = feed.Recv()
				}
				if text := <-lines; !isLapse(err) || !strings.Contains(text, "connect again") || time.Since(began) > time.Second {
					t.Errorf("after %v, the feeds ended with %v and %s", time.Since(began), err, text)
				}

				// A caller that has renewed its certificate must not be stuck with the old one.
				present = new(f.Root.Issue(3, time.Hour))
				time.Sleep(2 * time.Second)
				check(t, alice.submit(t, "renewed"))
				for page := new(pbftv1.FollowResponse); !strings.Contains(page.String(), "renewed"); {
					page, err = others.Recv()
					check(t, err)
				}
			})
		})
	}
}

func TestOnlyTheWritesThatWereReadBeforeALapseAreServed(t *testing.T) {
	withCertificates(t, func(t *testing.T, r *running, f *testpki.Files) {
		alice := r.holder(t, f.Caller(f.Root.Issue(2, time.Hour)))
		check(t, alice.submit(t, "before"))
		alice.write("before")

		var callers sync.WaitGroup
		defer callers.Wait()
		want := func(text string, call func() string) {
			callers.Go(func() {
				if got := call(); !strings.Contains(got, text) {
					t.Errorf("got %s, want %s", got, text)
				}
			})
		}
		codeOf := func(op string) func() string {
			return func() string { return status.Code(alice.submit(t, op)).String() }
		}

		// A write now outlasts the time for which an idle connection would stay open.
		testport.Spread(t, r.Config.Nodes, time.Second)
		want("200 OK", func() string { return alice.write("accepted") })
		want("OK", codeOf("accepted"))

		body, withheld := io.Pipe()
		want("connect again", func() string { return alice.call("POST", "/request", body) })
		both := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
		unary, err := alice.conn.NewStream(t.Context(), both, pbftv1.ClientService_Submit_FullMethodName)
		check(t, err)
		feed, err := alice.conn.NewStream(t.Context(), both, pbftv1.FollowService_Follow_FullMethodName)
		check(t, err)
		time.Sleep(time.Millisecond)

		f.Revoke(f.Root.List(2))
		time.Sleep(time.Second)

		// These must come first. The refusal of the withheld body sends later calls to a new connection.
		if got := alice.call("GET", "/v1/status", nil); !strings.Contains(got, "503 Service Unavailable") {
			t.Errorf("a late request got %s, want 503", got)
		}
		if err := alice.submit(t, "late"); !isLapse(err) {
			t.Errorf("a late write ended with %v", err)
		}

		_, _ = io.WriteString(withheld, `{"data":"withheld"}`) // The response shows any failure.
		check(t, withheld.Close())

		for i, stream := range []grpc.ClientStream{unary, feed} {
			_ = stream.SendMsg(&pbftv1.SubmitRequest{Op: []byte("withheld")}) // The status comes with the response.
			check(t, stream.CloseSend())
			for err = nil; err == nil; {
				err = stream.RecvMsg(new(emptypb.Empty))
			}
			if !isLapse(err) {
				t.Errorf("call %d, which was begun in advance, ended with %v", i, err)
			}
		}
	})
}

func TestAnUnfinishedCallDoesNotKeepALapsedConnectionOpen(t *testing.T) {
	withCertificates(t, func(t *testing.T, r *running, f *testpki.Files) {
		alice := r.holder(t, f.Caller(f.Root.Issue(2, time.Hour)))
		both := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
		call, err := alice.conn.NewStream(t.Context(), both, pbftv1.ClientService_Submit_FullMethodName)
		check(t, err)
		time.Sleep(time.Millisecond)

		f.Revoke(f.Root.List(2))
		began := time.Now()
		if err := call.RecvMsg(new(emptypb.Empty)); time.Since(began) > door.StopTimeout+time.Second {
			t.Errorf("the call ended after %v, with %v", time.Since(began), err)
		}
	})
}

func TestOnlyAListedPageMaySendCredentials(t *testing.T) {
	withCertificates(t, func(t *testing.T, r *running, f *testpki.Files) {
		browser := r.holder(t, f.Caller(f.Root.Issue(2, time.Hour)))
		for origin, want := range map[string]string{ownOrigin: "true", "https://other.example": ""} {
			request, _ := http.NewRequest("OPTIONS", "https://"+r.addr+"/request", nil)
			request.Header.Set("Origin", origin)
			response, err := browser.web.RoundTrip(request)
			check(t, err)
			response.Body.Close()

			if got := response.Header.Get("Access-Control-Allow-Credentials"); got != want || response.ProtoMajor != 2 {
				t.Errorf("%s got %q over %s, want %q over HTTP/2", origin, got, response.Proto, want)
			}
		}
	})
}
