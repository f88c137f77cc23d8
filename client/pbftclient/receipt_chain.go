package pbftclient

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// attachChain adds the proofs that lead from the cluster's first keys to the signers of a receipt.
func attachChain(ctx context.Context, v *clusterview.View, x *pbftv1.Receipt) error {
	chain, err := collectChain(ctx, v, x.GetEpoch())
	if err != nil {
		return fmt.Errorf("collecting the proofs of the changes of keys: %w", err)
	}
	chain = v.Known.Anchor().Abridge(chain.Until(x.GetEpoch()))
	if len(chain) == 0 {
		return nil
	}
	x.Chain = chain.Append(nil)
	// While an epoch begins, a replica may name one epoch and sign with its key of the other.
	last, err := v.Known.Anchor().Enter(chain.Latest())
	if err == nil {
		_, err = verifySigners(last, x)
	}
	return err
}

// collectChain returns the proofs from the cluster's first epoch to the given one or beyond, as far as replicas have
// kept them. The client cannot verify the proofs that are older than its configuration, and a faulty replica could
// invent some in order to spoil the receipt. Each of them must therefore come from f+1 voters.
func collectChain(ctx context.Context, v *clusterview.View, epoch uint64) (epochproof.Chain, error) {
	anchor := v.Known.Anchor()
	chain := v.Known.Chain()
	complete := func() bool { return epoch == 0 || (len(chain.After(epoch-1)) > 0 && chain.Complete()) }
	if complete() {
		return chain, nil
	}
	var answered, without quorum.Set
	senders := epochproof.Senders{}
	d := &quorum.Disagreement{Needed: v.Voters().Quorum()}
	for a := range clusterview.Poll(ctx, v, fetchChain) {
		if a.Err != nil {
			d.Failures = append(d.Failures, quorum.Failure{Replica: a.Replica, Err: a.Err})
			continue
		}
		answered = answered.With(a.Replica)
		if len(a.Value) == 0 { // An epoch that began with a seal or a restore has no proof.
			without = without.With(a.Replica)
		}
		chain = senders.Extend(chain, anchor, a.Replica, a.Value)
		if complete() || v.Voters().Decide(without) {
			return chain, nil
		}
	}
	if !v.Voters().Decide(answered) {
		return nil, d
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
