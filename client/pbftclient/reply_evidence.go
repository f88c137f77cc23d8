package pbftclient

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/client/health"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

const (
	// proofPause is the time between two attempts to prove a replica wrong. It bounds the work that a liar can cause.
	proofPause = 10 * time.Second
	// proofTries is how often each replica is asked to sign. It may not have executed a request yet, or may answer a read
	// after another batch than the others.
	proofTries = 5
)

// An inquiry is an attempt to prove a replica wrong. Each subject has its own, because those about reads often fail in
// a busy cluster, and must not displace those about receipts.
type inquiry struct {
	replica int
	subject string
}

// A signedQuery asks one replica for a statement. It neither verifies the signature nor names the signer.
type signedQuery = clusterview.Query[*pbftv1.SignedStatement]

// falseResult counts a false reply. Replies are not signed, so it also asks for receipts.
func (s *Session) falseResult(replica int, number uint64) {
	c := s.c
	cluster := s.c.cluster
	in := &pbftv1.GetReceiptRequest{Client: s.id, Number: number}
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.SignedStatement, error) {
		x, err := pbftv1.NewReceiptServiceClient(g).GetReceipt(ctx, in)
		for try := 1; err != nil && try < proofTries && c.pause(ctx, receiptPause) == nil; try++ {
			x, err = pbftv1.NewReceiptServiceClient(g).GetReceipt(ctx, in)
		}
		all := x.GetReceipt().GetSignatures()
		if len(all) != 1 {
			return nil, cmp.Or(err, errWrongProof)
		}
		r, err := receiptOf(cluster, x.GetReceipt())
		if err != nil {
			return nil, err
		}
		return &pbftv1.SignedStatement{Signed: r.Append(nil, cluster), Signature: all[0].GetSignature()}, nil
	}
	c.inquire(inquiry{replica: replica, subject: evidence.Receipt}, 1, ask)
}

// falseRead counts a false answer to a read, and asks for signed answers to the same operation. It retains op.
func (c *Client) falseRead(replica int, op []byte) {
	cluster := c.cluster
	nonce := make([]byte, signedanswer.NonceSize)
	rand.Read(nonce)
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.SignedStatement, error) {
		x, err := pbftv1.NewClusterServiceClient(g).Prove(ctx, &pbftv1.ProveRequest{
			Subject: pbftv1.Subject_SUBJECT_READ, Op: op, Nonce: nonce, Own: true, ProofsAfter: math.MaxUint64,
		})
		all := x.GetAnswer().GetSignatures()
		if len(all) != 1 {
			return nil, cmp.Or(err, errWrongProof)
		}
		signed := signedanswer.Dated(signedanswer.Statement(cluster, x.GetAnswer()), all[0].GetN(), all[0].GetTimeUs())
		return &pbftv1.SignedStatement{Signed: signed, Signature: all[0].GetSignature()}, nil
	}
	c.inquire(inquiry{replica: replica, subject: evidence.Read}, proofTries, ask)
}

// inquire counts a false result. Unless it has done so lately, it also collects evidence in the background, in at most
// the given number of rounds.
func (c *Client) inquire(q inquiry, rounds int, ask signedQuery) {
	d, m := &c.dissent, c.conns[q.replica].member()
	c.outvoted(quorum.SetOf(q.replica), evidence.Results)
	if m.Key == "" || c.closed || d.resting[q] {
		return
	}
	if d.resting == nil {
		d.resting = make(map[inquiry]bool)
	}
	d.proving++
	d.resting[q] = true
	c.wg.Go(func() {
		for rounds > 0 && !c.proveFalse(m, q.subject, ask) {
			rounds--
		}
		c.mu.Lock()
		d.proving--
		c.mu.Unlock()
		_ = c.pause(c.ctx, proofPause) // It fails only if the client is closed.
		c.mu.Lock()
		delete(d.resting, q)
		c.mu.Unlock()
	})
}

// proveFalse collects the voters' statements. If a quorum contradicts that of m, it hands them to the voters. It
// reports false if another round could end differently, because m has signed something that no quorum confirms.
func (c *Client) proveFalse(m evidence.Member, subject string, ask signedQuery) (done bool) {
	v, err := c.votersView()
	if err != nil {
		return true
	}
	x := &pbftv1.Exhibit{Subject: subject, Epoch: v.Known.Epoch(), Key: m.Key}
	submit := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.SubmitEvidenceResponse, error) {
		return pbftv1.NewClusterServiceClient(g).SubmitEvidence(ctx, &pbftv1.SubmitEvidenceRequest{Exhibit: x})
	}
	alike := map[string][]*pbftv1.SignedStatement{}
	for a := range clusterview.Poll(c.ctx, v, ask) {
		signed := a.Value.GetSigned()
		s := &pbftv1.SignedStatement{Replica: uint32(a.Replica), Signed: signed, Signature: a.Value.GetSignature()}
		if a.Err != nil || !evidence.Valid(v.Known.Anchor(), subject, s) {
			continue
		}
		alike[string(signed)] = append(alike[string(signed)], s)
		if a.Replica == m.Index {
			x.Accused = s
		} else if len(alike[string(signed)]) == v.Voters().Quorum() {
			x.Against = alike[string(signed)]
		}
		if _, err := evidence.Verify(v.Known, x); err == nil {
			for a := range clusterview.Poll(c.ctx, v, submit) {
				c.log.Debug("submitted evidence", "against", m.Index, "to", a.Replica, "err", a.Err)
			}
			return true
		}
	}
	return x.GetAccused() == nil || len(alike[string(x.GetAccused().GetSigned())]) >= v.Voters().Quorum()
}

// Evidence collects the signed evidence that the voters hold against faulty replicas, for "pbft verify". If the client
// has a key, it needs [RightRead]. At least f+1 voters must answer.
//
// The result holds only exhibits that the client's configuration verifies. skipped has an error for each voter that did
// not answer, or whose exhibits were left out, for example because they are older than that configuration.
func (c *Client) Evidence(ctx context.Context) (_ *pbftv1.Evidence, skipped []error, err error) {
	ctx, v, done, err := c.openView(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer done()
	if err := v.Resolve(ctx, clusterview.AskTimeout); err != nil {
		return nil, nil, err
	}
	chain, err := collectChain(ctx, v, v.Known.Epoch())
	if err != nil { // Without a quorum, the proofs since the client's own configuration must do.
		chain = v.Known.Chain()
	}
	o := c.o
	o.ClusterID = new(v.Known.Anchor().Cluster) // The configuration may not have the id.
	first, _ := o.cluster()                     // New has checked the rest.
	list := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ListEvidenceResponse, error) {
		return pbftv1.NewClusterServiceClient(g).ListEvidence(ctx, &pbftv1.ListEvidenceRequest{})
	}
	var book evidence.Book
	var doubtful []*pbftv1.Exhibit
	holders := map[evidence.Member]quorum.Set{}
	l := newListing()
	for a := range clusterview.Poll(ctx, v, list) {
		if a.Err != nil {
			if err := l.fail(v.Voters(), a.Replica, a.Err); err != nil {
				return nil, nil, err
			}
		}
		all := a.Value.GetExhibits()
		for _, x := range all[:min(len(all), evidence.MaxExhibits)] {
			_, outdated := evidence.Verify(v.Known, x)
			if outdated == nil {
				x.Epoch = v.Known.Epoch() // A liar could otherwise name an epoch that spoils the exhibit under older files.
			}
			if _, err := evidence.Verify(first.Follow(chain.Until(x.GetEpoch())), x); err != nil {
				a.Err = fmt.Errorf("an exhibit of epoch %d is forged, or needs an earlier file: %w", x.GetEpoch(), err)
				continue
			}
			// Retired keys may have been stolen. Whether the cluster has disks is left to the verifier, which knows.
			m := evidence.Accused(x)
			holders[m] = holders[m].With(a.Replica)
			if outdated == nil && evidence.Conclusive(x, true) {
				book.Keep(x)
			} else {
				doubtful = append(doubtful, x)
			}
		}
		if a.Err != nil {
			skipped = append(skipped, fmt.Errorf("replica %d: %w", a.Replica, a.Err))
		}
	}
	for _, x := range doubtful {
		if m := evidence.Accused(x); v.Voters().Vouch(holders[m]) {
			book.Keep(x)
		} else {
			skipped = append(skipped, fmt.Errorf("only %s can show an inconclusive exhibit", health.Names(holders[m])))
		}
	}
	if needed := v.Voters().Witnesses(); v.Voters().Len()-len(l.failures) < needed {
		return nil, nil, &quorum.Disagreement{Needed: needed, Failures: l.failures}
	}
	return &pbftv1.Evidence{Exhibits: book.Exhibits(), Chain: chain.Append(nil)}, skipped, nil
}
