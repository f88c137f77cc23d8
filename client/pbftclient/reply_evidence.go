package pbftclient

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/dissent"
	"github.com/pbft-go/pbft/internal/health"
)

const (
	// proofPause is the time between two attempts to prove a replica wrong. It bounds the work that a liar can cause.
	proofPause = 10 * time.Second
	// proofTries is how often each replica is asked for its receipt, since it may not have executed the request yet.
	proofTries = 5
)

// falseResult counts a false reply. Replies are not signed, so it also asks for receipts in the background.
func (s *Session) falseResult(replica int, number uint64) {
	c, d, m := s.c, &s.c.dissent, s.c.conns[replica].member()
	c.outvoted(agree.SetOf(replica), dissent.Results)
	if m.Key == "" || c.closed || d.resting.Has(replica) {
		return
	}
	d.proving, d.resting = d.proving.With(replica), d.resting.With(replica)
	leave := func(set *agree.Set) {
		c.mu.Lock()
		defer c.mu.Unlock()
		*set = set.Without(replica)
	}
	c.wg.Go(func() {
		c.proveFalse(m, &pbftv1.GetReceiptRequest{Client: s.id, Number: number})
		leave(&d.proving)
		_ = c.pause(c.ctx, proofPause) // It fails only if the client is closed.
		leave(&d.resting)
	})
}

// proveFalse collects the receipts of a request. If a quorum contradicts that of m, it hands them to the voters.
func (c *Client) proveFalse(m dissent.Member, in *pbftv1.GetReceiptRequest) {
	v, err := c.votersView()
	if err != nil {
		return
	}
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.Receipt, error) {
		for try := 1; ; try++ {
			x, err := pbftv1.NewReceiptServiceClient(g).GetReceipt(ctx, in)
			if err == nil || try == proofTries || c.pause(ctx, receiptPause) != nil {
				return x.GetReceipt(), err
			}
		}
	}
	x := &pbftv1.Exhibit{Subject: dissent.Receipt, Epoch: v.Known.Epoch(), Key: m.Key}
	submit := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.SubmitEvidenceResponse, error) {
		return pbftv1.NewClusterServiceClient(g).SubmitEvidence(ctx, &pbftv1.SubmitEvidenceRequest{Exhibit: x})
	}
	anchor, alike := v.Known.Anchor(), map[string][]*pbftv1.SignedStatement{}
	for a := range clusterview.Poll(c.ctx, v, ask) {
		if _, err := checkSignature(anchor.Cluster, a.Replica, anchor.Keys[a.Replica], a.Value); err != nil {
			continue
		}
		r, _ := receiptOf(anchor.Cluster, a.Value) // checkSignature has parsed it.
		signed, signature := r.Append(nil, anchor.Cluster), a.Value.GetSignatures()[0].GetSignature()
		s := &pbftv1.SignedStatement{Replica: uint32(a.Replica), Signed: signed, Signature: signature}
		alike[string(signed)] = append(alike[string(signed)], s)
		if a.Replica == m.Index {
			x.Accused = s
		} else if len(alike[string(signed)]) == v.Voters().Quorum() {
			x.Against = alike[string(signed)]
		}
		if _, err := dissent.Verify(v.Known, x); err == nil {
			for a := range clusterview.Poll(c.ctx, v, submit) {
				c.log.Debug("submitted evidence", "against", m.Index, "to", a.Replica, "err", a.Err)
			}
			return
		}
	}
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
	var book dissent.Book
	var doubtful []*pbftv1.Exhibit
	holders := map[dissent.Member]agree.Set{}
	d := &agree.Disagreement{Needed: v.Voters().Witnesses()}
	for a := range clusterview.Poll(ctx, v, list) {
		if a.Err != nil {
			d.Failures = append(d.Failures, agree.Failure{Replica: a.Replica, Err: a.Err})
		}
		all := a.Value.GetExhibits()
		for _, x := range all[:min(len(all), dissent.MaxExhibits)] {
			_, outdated := dissent.Verify(v.Known, x)
			if outdated == nil {
				x.Epoch = v.Known.Epoch() // A liar could otherwise name an epoch that spoils the exhibit under older files.
			}
			if _, err := dissent.Verify(first.Follow(chain.Until(x.GetEpoch())), x); err != nil {
				a.Err = fmt.Errorf("an exhibit of epoch %d is forged, or needs an earlier file: %w", x.GetEpoch(), err)
				continue
			}
			// Retired keys may have been stolen. Whether the cluster has disks is left to the verifier, which knows.
			m := dissent.Accused(x)
			holders[m] = holders[m].With(a.Replica)
			if outdated == nil && dissent.Conclusive(x, true) {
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
		if m := dissent.Accused(x); v.Voters().Vouch(holders[m]) {
			book.Keep(x)
		} else {
			skipped = append(skipped, fmt.Errorf("only %s can show an inconclusive exhibit", health.Names(holders[m])))
		}
	}
	if v.Voters().Len()-len(d.Failures) < d.Needed {
		return nil, nil, d
	}
	return &pbftv1.Evidence{Exhibits: book.Exhibits(), Chain: chain.Append(nil)}, skipped, nil
}
