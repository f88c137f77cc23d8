//go:build !quick

package command

import (
	"crypto/tls"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// grantRight grants a single right to the name "has-RIGHT", and returns its key file.
func (r *running) grantRight(t *testing.T, right string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "has-"+right+".pem")
	r.want(t, exitOK, "grant", "has-"+right, keyFile(t, file), "--rights", right)
	return file
}

// dialWith connects to replica 0 with the key in a file.
func (r *running) dialWith(t *testing.T, file string) *grpc.ClientConn {
	t.Helper()
	own := sure(keys.ClientCertificate(sure(keys.ReadKey(file)), "client"))
	pinned := keys.Pinned(sure(crypto.ParsePublicKey(r.Config.Nodes[0].Key)))
	pinned.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }
	conn := sure(grpc.NewClient("passthrough:///"+r.Addr(0),
		grpc.WithTransportCredentials(credentials.NewTLS(pinned)), grpc.WithContextDialer(testport.Dial)))
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

const everyRight = "query events history metrics backup read submit admin"

func TestProofsAndEvidenceNeedTheDocumentedRights(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "durability: disk", "rules_version: 3")
		alice, call := r.grantAlice(t), r.startProxy(t)
		wantAll(t, call("/v1/submit", `{"prove":true,`+r.want(t, exitOK, alice, "sign", "--number", "1", "x")[1:]), "200 {")
		for right := range strings.FieldsSeq(everyRight) {
			r.checkProofRights(t, right, r.grantRight(t, right), call)
		}
		r.want(t, exitOK, "revoke", "alice")
		time.Sleep(time.Second)
		r.checkProofRights(t, "revoked", strings.TrimPrefix(alice, "--key="), call)
		r.checkProofRights(t, "operator", r.Keys[0], call)
		r.checkProofRights(t, "peer", r.Keys[1], call)
	})
}

// checkProofRights makes every call for proofs and evidence with one key.
func (r *running) checkProofRights(t *testing.T, holder, file string, proxy func(path, body string) string) {
	t.Helper()
	ctx, id, name, conn := t.Context(), r.Config.ClusterID, "has-"+holder, r.dialWith(t, file)
	cluster := pbftv1.NewClusterServiceClient(conn)
	among := func(holders string) bool { return slices.Contains(strings.Fields(holders), holder) }
	only := func(holders string, what any) func(any, error) {
		return func(_ any, err error) {
			want := []codes.Code{codes.PermissionDenied, codes.Unauthenticated}
			if among(holders) {
				want = []codes.Code{codes.OK, codes.NotFound} // Most names have no request of their own.
			}
			if !slices.Contains(want, status.Code(err)) {
				t.Errorf("%s, %v: got %v, want one of %v", holder, what, err, want)
			}
		}
	}
	write, text := &pbftv1.SubmitRequest{}, r.want(t, exitOK, "--key", file, "sign", "--client", name, "--number=1", "x")
	sure(write, wire.Marshaler{}.Unmarshal([]byte(text), write)).Prove = new(true)
	// The administrator's connection must not lend its rights to a signature or a token.
	only("submit", "a proved write")(pbftv1.NewClientServiceClient(r.Conn(0)).Submit(ctx, write))
	read := &pbftv1.ReadRequest{Op: []byte("get a"), Prove: new(true), Nonce: make([]byte, signedanswer.NonceSize)}
	only("query read submit", "a proved read")(pbftv1.NewReadServiceClient(conn).Read(ctx, read))
	only("read", "listing evidence")(cluster.ListEvidence(ctx, &pbftv1.ListEvidenceRequest{}))
	exhibit := &pbftv1.SubmitEvidenceRequest{Exhibit: r.contradiction(evidence.Receipt, 3)}
	only(everyRight+" operator", "submitting evidence")(cluster.SubmitEvidence(ctx, exhibit))
	for q, holders := range map[*pbftv1.ProveRequest]string{ //maporder: the questions are independent
		question(pbftv1.Subject_SUBJECT_READ, "get a"):    "query read submit",
		question(pbftv1.Subject_SUBJECT_LOG, "1.0"):       "history read",
		question(pbftv1.Subject_SUBJECT_EVENTS, "1.0"):    "events read",
		question(pbftv1.Subject_SUBJECT_NUMBERS, ""):      everyRight,
		question(pbftv1.Subject_SUBJECT_NUMBERS, "alice"): "history read",
		question(pbftv1.Subject_SUBJECT_RECEIPT, "alice"): "history read",
		question(pbftv1.Subject_SUBJECT_NUMBERS, name):    "query history read submit",
		question(pbftv1.Subject_SUBJECT_RECEIPT, name):    "query history read submit",

		question(pbftv1.Subject_SUBJECT_DATED_RECEIPT, "alice"): "history read",
		question(pbftv1.Subject_SUBJECT_DATED_RECEIPT, name):    "query history read submit",
	} {
		for _, q.Own = range []bool{true, false} {
			only(holders, q)(cluster.Prove(ctx, q))
		}
		q.Token = keys.MakeToken(sure(keys.ReadKey(file)), id, signedanswer.QuestionDigest(id, q),
			time.Now().Add(30*time.Second))
		only(holders, q)(pbftv1.NewClusterServiceClient(r.Conn(0)).Prove(ctx, q))
		got := proxy("/v1/prove", string(sure(wire.Marshaler{}.Marshal(q))))
		if want := map[bool]string{true: "200 404", false: "401 403"}[among(holders)]; !strings.Contains(want, got[:3]) {
			t.Errorf("%s, %v through a proxy: got %s, want one of %s", holder, q, got, want)
		}
	}
}
