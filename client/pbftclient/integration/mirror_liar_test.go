//go:build !quick

package integration_test

import (
	"context"
	"crypto/tls"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A pageLiar holds the key of a replica, and stands between it and a client. It falsifies pages and signed answers.
type pageLiar struct {
	pbftv1.UnimplementedClusterServiceServer
	pbftv1.UnimplementedConfigurationServiceServer
	conn   *grpc.ClientConn
	index  int
	signer crypto.Signer

	changes, entries atomic.Int64 // These count the false pages.
	omissions        atomic.Int64 // omissions counts the signed pages from which it has left out changes.

	mu       sync.Mutex
	random   *rand.Rand
	previous *pbftv1.Answer
}

// start returns the address at which the liar poses as replica i.
func (l *pageLiar) start(t *testing.T, c *replicatest.Cluster, i int) string {
	key, err := keys.ReadKey(c.Keys[i])
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := keys.Certificate(key, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}

	l.conn = c.Conn(i)
	l.index = i
	l.signer = crypto.NewSigner(key)
	f := &front{
		replica: pbftv1.NewClientServiceClient(l.conn), feeds: pbftv1.NewFollowServiceClient(l.conn),
		lock: make(chan struct{}, 1), lies: frontLies{page: l.falsify},
	}
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{certificate}})))
	pbftv1.RegisterClientServiceServer(server, f)
	pbftv1.RegisterFollowServiceServer(server, f)
	pbftv1.RegisterClusterServiceServer(server, l)
	pbftv1.RegisterConfigurationServiceServer(server, l)

	ln := testport.Listen(t)
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(server.Stop)
	return ln.Addr().String()
}

func (l *pageLiar) roll(n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.random.IntN(n)
}

func (l *pageLiar) falsify(p *pbftv1.FollowResponse) {
	if len(p.GetEntries()) == 0 {
		return
	}

	l.changes.Add(1)
	first := p.GetEntries()[0]
	last := p.GetEntries()[len(p.GetEntries())-1]
	switch l.roll(7) {
	case 0:
		first.Value = []byte("altered")
	case 1:
		p.Entries = p.GetEntries()[1:]
	case 2:
		after := &pbftv1.FeedPosition{Batch: last.GetPosition().GetBatch(), Index: last.GetPosition().GetIndex() + 1}
		p.Entries = append(p.Entries, &pbftv1.FeedEntry{Position: after, Topic: "put", Op: []byte("in/added")})
	case 3:
		first.Op, last.Op = last.GetOp(), first.GetOp()
	case 4:
		p.Resume = "1.0@0123456789abcdef0123456789abcdef"
	case 5:
		p.Entries = nil
	default:
		p.Entries = nil
		p.Gap = true
	}
}

func (l *pageLiar) GetConfiguration(
	ctx context.Context, in *pbftv1.GetConfigurationRequest,
) (*pbftv1.GetConfigurationResponse, error) {
	return pbftv1.NewConfigurationServiceClient(l.conn).GetConfiguration(ctx, in)
}

func (l *pageLiar) Prove(ctx context.Context, in *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	if in.GetSubject() == pbftv1.Subject_SUBJECT_CHANGES && l.roll(3) > 0 {
		return l.omit(ctx, in)
	}

	lie := l.roll(4)
	asked := &pbftv1.ProveRequest{Subject: in.GetSubject(), Op: in.GetOp(), Nonce: in.GetNonce(), Own: lie == 0}
	out, err := pbftv1.NewClusterServiceClient(l.conn).Prove(ctx, asked)
	if err != nil {
		return nil, err
	}
	if in.GetSubject() == pbftv1.Subject_SUBJECT_STATE {
		l.entries.Add(1)
	}
	if in.GetSubject() == pbftv1.Subject_SUBJECT_CHANGES {
		l.changes.Add(1)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	a := out.GetAnswer()
	switch lie {
	case 0: // Only the liar has signed this.
		a.Signatures = slices.Repeat(a.GetSignatures(), 4)
		a.Result[len(a.GetResult())-1]++
	case 1:
		a.Result[len(a.GetResult())-1]++
	case 2:
		a.Result[0] = 3 // The position is said to be of another history.
	default:
		out.Answer = l.previous
		l.previous = a
	}
	return out, nil
}

// omit answers a question about changes with a page that calls their stretch empty, or lacks the first of them. The
// liar signs that page, and adds what the others have signed: the true page, or a truly empty one for another prefix.
func (l *pageLiar) omit(ctx context.Context, in *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	replica := pbftv1.NewClusterServiceClient(l.conn)
	q, err := signedanswer.ParsePageQuery(in.GetSubject(), in.GetOp())
	if err != nil {
		return nil, err
	}
	out, err := replica.Prove(ctx, in)
	if err != nil {
		return nil, err
	}
	page, err := signedanswer.DecodePage(out.GetAnswer().GetResult(), q.From)
	if err != nil || len(page.Entries) == 0 {
		return out, nil
	}

	a := out.GetAnswer()
	switch l.roll(4) {
	case 0:
		page.Entries = page.Entries[1:]
		a.Result = signedanswer.EncodeStamped(page)
	case 1:
		page.Entries = nil
		a.Result = signedanswer.EncodeStamped(page)
	default:
		other := &pbftv1.ProveRequest{
			Subject: in.GetSubject(), Op: signedanswer.PageOp(q.From, q.Prefix+"nothing/"), Nonce: in.GetNonce(),
			Number: page.Next.Seen(),
		}
		if out, err = replica.Prove(ctx, other); err != nil {
			return nil, err
		}
		a = out.GetAnswer()
		if l.roll(2) == 0 {
			a.Op = in.GetOp()
		}
	}

	cluster := crypto.ClusterID(a.GetClusterId())
	signature := l.signer.Sign(cluster, signedanswer.Tag, signedanswer.Dated(signedanswer.Statement(cluster, a), 1, 1))
	own := &pbftv1.AnswerSignature{Replica: uint32(l.index), N: 1, TimeUs: 1, Signature: signature[:]}
	a.Signatures = append([]*pbftv1.AnswerSignature{own, own}, a.GetSignatures()...)
	l.omissions.Add(1)
	return out, nil
}
