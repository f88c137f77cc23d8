package replica

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// Found counts the order of the holder of a key to found the cluster. With the last order that it needs, the replica
// marks its data directory, and starts again. The orders are never stored, so none can outlive the data.
func (b served) Found(
	ctx context.Context, in *pbftv1.FoundRequest, by crypto.PublicKey,
) (*pbftv1.FoundResponse, error) {
	if !bytes.Equal(in.GetClusterId(), b.cluster[:]) {
		return nil, status.Errorf(codes.FailedPrecondition, "it belongs to the cluster %x, and not to %.32x; "+
			"compare the configuration files", b.cluster[:], in.GetClusterId())
	}
	if !b.provisional {
		return &pbftv1.FoundResponse{}, nil // It has the mark, needs none, or has joined.
	}

	info, err := askLoop(ctx, b.Replica, func() consensus.Info { return b.core.Info() })
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(founding.CheckFile(b.file), b.checkSupport(b.o.Config), b.checkNeverRan(&info)); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}

	missing, err := b.countOrder(string(by), in.GetDryRun())
	if err != nil {
		return nil, status.Errorf(codes.FailedPrecondition, "data directory %s: %v", b.dir, err)
	}
	return &pbftv1.FoundResponse{Missing: uint32(missing)}, nil
}

// checkNeverRan returns an error if a replica that started without data knows that its cluster has a history.
func (r *Replica) checkNeverRan(info *consensus.Info) error {
	switch {
	case storage.HasAside(r.dir):
		return fmt.Errorf("it has set damaged data aside in %s, so the cluster has run; see docs/recovery.md", r.dir)
	case max(info.Epoch, info.LowWatermark, info.LastCommitted, info.LastExecuted) > 0:
		return fmt.Errorf("it has learnt from its peers that the cluster has run, and reached batch %d of epoch %d; "+
			"see docs/recovery.md", max(info.LowWatermark, info.LastCommitted, info.LastExecuted), info.Epoch)
	}
	return nil
}

// countOrder notes an order, unless this is a dry run, and returns how many others the replica then needs.
func (r *Replica) countOrder(by string, dryRun bool) (missing int, err error) {
	f := &r.founder
	f.mu.Lock()
	defer f.mu.Unlock()

	missing = max(r.file.AdminQuorum, 1) - len(f.orders)
	if missing == 0 || f.orders[by] {
		return missing, nil
	}
	missing--
	if dryRun {
		return missing, nil
	}

	if missing == 0 {
		if err := storage.MarkFounder(r.dir, r.file.Nodes[r.o.Index].Key); err != nil {
			return 0, err
		}
		close(f.ordered)
	}
	f.orders[by] = true
	r.log.Info("this replica has been ordered to found its cluster",
		"by", crypto.FormatPublicKey(crypto.PublicKey(by)), "orders_missing", missing)
	return missing, nil
}
