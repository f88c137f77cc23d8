package pbftclient

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// attachChain adds the proofs that lead from the cluster's first keys to the signers of a receipt.
func attachChain(ctx context.Context, v *clusterview.View, receipt *pbftv1.Receipt) error {
	chain, err := collectChain(ctx, v, receipt.GetEpoch())
	if err != nil {
		return fmt.Errorf("collecting the proofs of the changes of keys: %w", err)
	}

	chain = v.Known.Anchor().Abridge(chain.Until(receipt.GetEpoch()))
	if len(chain) == 0 {
		return nil
	}
	receipt.Chain = chain.Append(nil)

	// While an epoch begins, a replica may name one epoch and sign with its key of the other.
	last, err := v.Known.Anchor().Enter(chain.Latest())
	if err == nil {
		_, err = verifySigners(last, receipt)
	}
	return err
}

// collectChain returns the proofs from the cluster's first epoch to the given one or beyond, as far as replicas have
// kept them. The client cannot verify the proofs that are older than its configuration, and a faulty replica could
// invent some in order to spoil the receipt. Each of them must therefore come from f+1 voters.
func collectChain(ctx context.Context, view *clusterview.View, epoch uint64) (epochproof.Chain, error) {
	anchor := view.Known.Anchor()
	chain := view.Known.Chain()
	complete := func() bool { return epoch == 0 || (len(chain.After(epoch-1)) > 0 && chain.Complete()) }
	if complete() {
		return chain, nil
	}

	var answered, without quorum.Set
	senders := epochproof.Senders{}
	disagreement := &quorum.Disagreement{Needed: view.Voters().Quorum()}
	for a := range clusterview.Poll(ctx, view, fetchChain) {
		if a.Err != nil {
			disagreement.Failures = append(disagreement.Failures, quorum.Failure{Replica: a.Replica, Err: a.Err})
			continue
		}

		answered = answered.With(a.Replica)
		if len(a.Value) == 0 { // An epoch that began with a seal or a restore has no proof.
			without = without.With(a.Replica)
		}
		chain = senders.Extend(chain, anchor, a.Replica, a.Value)
		if complete() || view.Voters().Decide(without) {
			return chain, nil
		}
	}

	// The replicas may not have kept every proof, so an incomplete chain will do once a quorum has contributed.
	if !view.Voters().Decide(answered) {
		return nil, disagreement
	}
	return chain, nil
}

// fetchChain asks one replica for all its proofs.
func fetchChain(ctx context.Context, g grpc.ClientConnInterface) (epochproof.Chain, error) {
	return epochproof.Collect(0, func(after uint64) ([][]byte, bool, error) {
		x, err := pbftv1.NewConfigurationServiceClient(g).GetConfiguration(ctx,
			&pbftv1.GetConfigurationRequest{ProofsAfter: &after})
		return x.GetProofs(), x.GetMoreProofs(), err
	})
}
