package pbftclient

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// VerifyReceipt checks a receipt without contacting the cluster, and returns the indexes of the replicas that signed
// it. At least one of those replicas is correct, provided that no more than f keys of the configuration, or of any
// later one, are in the wrong hands. The signatures do not cover the size in a tombstone.
//
// The configuration may be older than the receipt, whose chain of proofs leads from the founding keys to its signers.
// A newer configuration must still have the keys of f+1 signers, because retired keys may have been stolen. See
// docs/reference/configuration.md for seals and restores.
//
// Replicas that have no vote yet, according to the chain or else to cfg.Joining, do not count, because any number of
// them may be faulty in addition to f voters.
func VerifyReceipt(cfg *config.Config, x *pbftv1.Receipt) (signers []int, err error) {
	if n := len(x.GetSignatures()); n > config.MaxNodes {
		return nil, fmt.Errorf("it has %d signatures, but a cluster has at most %d replicas", n, config.MaxNodes)
	}

	anchor, chain, err := membership.AnchorFor(cfg, x)
	if err != nil {
		return nil, err
	}
	signers, err = verifySigners(anchor, x)
	if err != nil {
		return nil, fmt.Errorf("%w\nunless the receipt is forged or damaged, %s", err, neededFile(cfg, x, chain))
	}
	return signers, nil
}

// verifySigners checks that f+1 of an anchor's voters have signed a receipt.
func verifySigners(a epochproof.Anchor, x *pbftv1.Receipt) ([]int, error) {
	r, err := receiptOf(a.Cluster, x)
	if err != nil {
		return nil, err
	}
	list := make([]request.ReceiptSignature, len(x.GetSignatures()))
	for i, s := range x.GetSignatures() {
		list[i] = request.ReceiptSignature{Replica: int(s.GetReplica()), Signature: s.GetSignature()}
	}

	// Verify derives f from all the keys, so forgers cannot lower it by ending the chain before a newcomer got its vote.
	signers, err := r.Verify(a.Cluster, a.Keys, list)
	if err != nil {
		return nil, err
	}

	voters := quorum.NewVoters(a.Voters...)
	valid := quorum.SetOf(signers...)
	if !voters.Vouch(valid) {
		return nil, fmt.Errorf("it needs the signatures of %d voters, and has %d: "+
			"the replicas %v do not count, because they have no vote in this configuration",
			voters.WeakQuorum(), voters.Count(valid), slices.DeleteFunc(signers, voters.Has))
	}
	return signers, nil
}

// neededFile says which configuration file would verify a receipt that cfg does not, if the receipt's claims are true.
func neededFile(cfg *config.Config, x *pbftv1.Receipt, chain []*message.EpochStart) string {
	isItsCluster := func(id crypto.ClusterID) bool { return bytes.Equal(id[:], x.GetClusterId()) }
	switch {
	case slices.ContainsFunc(cfg.FormerIDs, isItsCluster):
		return "it precedes the restore that created this cluster: use a file of the former cluster, or get a new receipt"
	case !isItsCluster(cfg.ClusterID):
		return "it needs a file of its own cluster; after a restore, that is the file with which the new cluster began"
	case x.GetEpoch() < cfg.Epoch:
		return fmt.Sprintf("it precedes the seal that began epoch %d: use a file from before then, or get a new receipt",
			cfg.Epoch)
	case len(chain) > 0:
		// The setting "epoch" changes only with a seal.
		if then, err := config.ParseShared(cfg.ClusterID, chain[0].Epoch.Settings); err == nil && then.Epoch > cfg.Epoch {
			return fmt.Sprintf("it needs the file with which the cluster was sealed into epoch %d, "+
				"because no proof leads across a seal", then.Epoch)
		}
		return fmt.Sprintf("the configuration lacks the keys of epoch %d, and the receipt's proofs lead only forwards: "+
			"use the founding file (after a seal, the sealed file) or one of that epoch, or get a new receipt", x.GetEpoch())
	}
	return fmt.Sprintf("the configuration lacks the keys of epoch %d: use a file that was current in that epoch, "+
		"such as the founding or sealed file if the keys had not changed since, or get a new receipt", x.GetEpoch())
}

// receiptOf converts a receipt to the form that the replicas sign.
func receiptOf(cluster crypto.ClusterID, x *pbftv1.Receipt) (*request.Receipt, error) {
	if !bytes.Equal(x.GetClusterId(), cluster[:]) {
		return nil, fmt.Errorf("it belongs to cluster %.64x, but the configuration describes cluster %x",
			x.GetClusterId(), cluster[:])
	}

	// Only one byte of the kind is signed, so a larger value could borrow the signatures of another kind.
	if kind := x.GetKind(); kind < 0 || kind > math.MaxUint8 {
		return nil, fmt.Errorf("there are no requests of kind %d", kind)
	}

	r := &request.Receipt{
		Epoch: x.GetEpoch(), Client: x.GetClient(), Number: x.GetNumber(), Kind: request.Kind(x.GetKind()),
		Op: x.GetOp(), N: x.GetN(), Result: cluster.ValueDigest(x.GetResult()),
	}

	// A result beside a tombstone would not be covered by the signatures, yet would appear to be proven.
	if t := x.GetTombstone(); t != nil {
		if len(t.GetDigest()) != len(r.Result) || len(x.GetResult()) > 0 {
			return nil, errors.New("it must have either a result or a 32-byte digest of one")
		}
		r.Result = crypto.Digest(t.GetDigest())
	}
	return r, nil
}
