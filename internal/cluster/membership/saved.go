package membership

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A chained is a receipt or an answer.
type chained interface {
	GetEpoch() uint64
	GetChain() []byte
}

// AnchorFor returns the voters to which the chain in x leads from a configuration, and that chain.
func AnchorFor(cfg *config.Config, x chained) (none epochproof.Anchor, _ []*message.EpochStart, _ error) {
	if !cfg.Keyed() {
		return none, nil, errors.New("the configuration does not list the replicas' keys, which are needed for a proof")
	}
	file, err := FromFile(cfg)
	if err != nil {
		return none, nil, err
	}
	chain, err := chainOf(x)
	if err != nil {
		return none, nil, err
	}

	// A proof that fails for any reason is ignored, as if it had been left out. The verdict therefore does not depend on
	// the order of the checks, in which verifiers in other languages may differ.
	anchor := file.Anchor()
	for _, m := range chain {
		if next, err := anchor.Next(m); err == nil && next.Epoch <= x.GetEpoch() {
			anchor = next
		}
	}

	// If no proof has applied, only the file can say which of its replicas have no vote yet.
	if anchor.Epoch == file.Anchor().Epoch {
		joining := func(i int) bool { return slices.Contains(cfg.Joining, cfg.Nodes[i].Key) }
		anchor.Voters = slices.DeleteFunc(anchor.Voters, joining)
	}
	return anchor, chain, nil
}

// maxChainProofs is more than the number of genuine proofs that fit into a chain of the maximum size.
const maxChainProofs = 1 << 16

// chainOf returns the proofs in x that can be decoded. They may be in any order.
func chainOf(x chained) ([]*message.EpochStart, error) {
	const most = 2 * epochproof.MaxChainBytes
	if size := len(x.GetChain()); size == 0 {
		return nil, nil
	} else if size > most {
		return nil, fmt.Errorf("its chain of proofs has %d bytes, but at most %d are allowed", size, most)
	}

	in := crypto.NewReader(x.GetChain())
	count := in.U32()
	if count > maxChainProofs {
		return nil, fmt.Errorf("its chain has %d proofs, but at most %d are allowed", count, maxChainProofs)
	}

	var chain []*message.EpochStart
	for ; count > 0 && in.Err() == nil; count-- {
		if one, err := epochproof.Parse([][]byte{in.Bytes()}); err == nil {
			chain = append(chain, one...)
		}
	}
	if err := in.Done(); err != nil {
		return nil, fmt.Errorf("its chain of proofs is damaged: %w", err)
	}
	return chain, nil
}
