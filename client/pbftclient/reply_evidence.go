package pbftclient

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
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
		out, err := pbftv1.NewReceiptServiceClient(g).GetReceipt(ctx, in)
		for try := 1; err != nil && try < proofTries && c.pause(ctx, receiptPause) == nil; try++ {
			out, err = pbftv1.NewReceiptServiceClient(g).GetReceipt(ctx, in)
		}

		signatures := out.GetReceipt().GetSignatures()
		if len(signatures) != 1 {
			return nil, cmp.Or(err, errWrongProof)
		}
		r, err := receiptOf(cluster, out.GetReceipt())
		if err != nil {
			return nil, err
		}
		return &pbftv1.SignedStatement{Signed: r.Append(nil, cluster), Signature: signatures[0].GetSignature()}, nil
	}

	c.inquire(inquiry{replica: replica, subject: evidence.Receipt}, 1, ask)
}

// falseRead counts a false answer to a read, and asks for signed answers to the same operation. It retains op.
func (c *Client) falseRead(replica int, op []byte) {
	cluster := c.cluster
	nonce := make([]byte, signedanswer.NonceSize)
	rand.Read(nonce)

	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.SignedStatement, error) {
		out, err := pbftv1.NewClusterServiceClient(g).Prove(ctx, &pbftv1.ProveRequest{
			Subject: pbftv1.Subject_SUBJECT_READ, Op: op, Nonce: nonce, Own: true, ProofsAfter: math.MaxUint64,
		})
		signatures := out.GetAnswer().GetSignatures()
		if len(signatures) != 1 {
			return nil, cmp.Or(err, errWrongProof)
		}

		statement := signedanswer.Statement(cluster, out.GetAnswer())
		signed := signedanswer.Dated(statement, signatures[0].GetN(), signatures[0].GetTimeUs())
		return &pbftv1.SignedStatement{Signed: signed, Signature: signatures[0].GetSignature()}, nil
	}

	c.inquire(inquiry{replica: replica, subject: evidence.Read}, proofTries, ask)
}

// inquire counts a false result. Unless it has done so lately, it also collects evidence in the background, in at most
// the given number of rounds.
func (c *Client) inquire(q inquiry, rounds int, ask signedQuery) {
	dissent := &c.dissent
	accused := c.conns[q.replica].member()
	c.outvoted(quorum.SetOf(q.replica), evidence.Results)

	// A replica without a key signs nothing that could be held against it.
	if accused.Key == "" || c.closed || dissent.resting[q] {
		return
	}

	if dissent.resting == nil {
		dissent.resting = make(map[inquiry]bool)
	}
	dissent.proving++
	dissent.resting[q] = true

	c.wg.Go(func() {
		for rounds > 0 && !c.proveFalse(accused, q.subject, ask) {
			rounds--
		}
		c.mu.Lock()
		dissent.proving--
		c.mu.Unlock()

		_ = c.pause(c.ctx, proofPause) // It fails only if the client is closed.
		c.mu.Lock()
		delete(dissent.resting, q)
		c.mu.Unlock()
	})
}

// proveFalse collects the voters' statements. If a quorum contradicts the accused, it hands them to the voters. It
// reports false if another round could end differently, because the accused has signed something that no quorum
// confirms.
func (c *Client) proveFalse(accused evidence.Member, subject string, ask signedQuery) (done bool) {
	view, err := c.votersView()
	if err != nil {
		return true
	}

	exhibit := &pbftv1.Exhibit{Subject: subject, Epoch: view.Known.Epoch(), Key: accused.Key}
	submit := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.SubmitEvidenceResponse, error) {
		return pbftv1.NewClusterServiceClient(g).SubmitEvidence(ctx, &pbftv1.SubmitEvidenceRequest{Exhibit: exhibit})
	}

	alike := map[string][]*pbftv1.SignedStatement{}
	for a := range clusterview.Poll(c.ctx, view, ask) {
		signed := a.Value.GetSigned()
		s := &pbftv1.SignedStatement{Replica: uint32(a.Replica), Signed: signed, Signature: a.Value.GetSignature()}
		if a.Err != nil || !evidence.Valid(view.Known.Anchor(), subject, s) {
			continue
		}

		alike[string(signed)] = append(alike[string(signed)], s)
		if a.Replica == accused.Index {
			exhibit.Accused = s
		} else if len(alike[string(signed)]) == view.Voters().Quorum() {
			exhibit.Against = alike[string(signed)]
		}

		if _, err := evidence.Verify(view.Known, exhibit); err == nil {
			for a := range clusterview.Poll(c.ctx, view, submit) {
				c.log.Debug("submitted evidence", "against", accused.Index, "to", a.Replica, "err", a.Err)
			}
			return true
		}
	}

	return exhibit.GetAccused() == nil || len(alike[string(exhibit.GetAccused().GetSigned())]) >= view.Voters().Quorum()
}

// Evidence collects the signed evidence that the voters hold against faulty replicas, for "pbft verify". If the client
// has a key, it needs [RightRead]. At least f+1 voters must answer.
//
// The result holds only exhibits that the client's configuration verifies. skipped has an error for each voter that did
// not answer, or whose exhibits were left out, for example because they are older than that configuration.
func (c *Client) Evidence(ctx context.Context) (_ *pbftv1.Evidence, skipped []error, err error) {
	ctx, view, done, err := c.openView(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer done()
	if err := view.Resolve(ctx, clusterview.AskTimeout); err != nil {
		return nil, nil, err
	}

	chain, err := collectChain(ctx, view, view.Known.Epoch())
	if err != nil { // Without a quorum, the proofs since the client's own configuration must do.
		chain = view.Known.Chain()
	}

	// The exhibits are checked from the client's original configuration, as a verifier with that file would check them.
	o := c.o
	o.ClusterID = new(view.Known.Anchor().Cluster) // The configuration may not have the id.
	first, _ := o.cluster()                        // New has checked the rest.

	list := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ListEvidenceResponse, error) {
		return pbftv1.NewClusterServiceClient(g).ListEvidence(ctx, &pbftv1.ListEvidenceRequest{})
	}

	var book evidence.Book
	var doubtful []*pbftv1.Exhibit
	holders := map[evidence.Member]quorum.Set{}
	replies := newListing()
	for a := range clusterview.Poll(ctx, view, list) {
		if a.Err != nil {
			if err := replies.fail(view.Voters(), a.Replica, a.Err); err != nil {
				return nil, nil, err
			}
		}

		all := a.Value.GetExhibits()
		for _, x := range all[:min(len(all), evidence.MaxExhibits)] {
			_, outdated := evidence.Verify(view.Known, x)
			if outdated == nil {
				x.Epoch = view.Known.Epoch() // A liar could otherwise name an epoch that spoils the exhibit under older files.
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

	// An exhibit that is not conclusive by itself counts only if a correct voter holds one against the same key.
	for _, x := range doubtful {
		if m := evidence.Accused(x); view.Voters().Vouch(holders[m]) {
			book.Keep(x)
		} else {
			skipped = append(skipped, fmt.Errorf("only %s can show an inconclusive exhibit", quorum.Names(holders[m])))
		}
	}

	if needed := view.Voters().WeakQuorum(); view.Voters().Len()-len(replies.failures) < needed {
		return nil, nil, &quorum.Disagreement{Needed: needed, Failures: replies.failures}
	}
	return &pbftv1.Evidence{Exhibits: book.Exhibits(), Chain: chain.Append(nil)}, skipped, nil
}
