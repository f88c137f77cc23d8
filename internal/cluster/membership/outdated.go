package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// No proof leads across a restore or a seal, so either can leave a client behind for good. This file tells that apart
// from an outage. The diagnosis never changes whom the client trusts.

// ErrOutdated is the error for a party that cannot continue without a new configuration file.
var ErrOutdated = errors.New("the configuration file belongs to another cluster or epoch")

// outdatedGrace is how long a search waits for silent replicas before it fails with ErrOutdated. One of them may have
// the proof that the keys of the objectors have been retired.
const outdatedGrace = 2 * time.Second

// outdated returns an error that wraps ErrOutdated if so many voters have left the party behind that the rest cannot
// form a quorum. That always takes more than f of them.
func (s *search) outdated() error {
	c := s.cluster
	var reasons quorum.Tally[string]
	for _, i := range c.anchor.Voters {
		if why := c.supersededBy(&s.current[i].last); why != "" {
			reasons.Add(i, why)
		}
	}
	if len(c.anchor.Voters)-reasons.Heard().Len() >= c.anchor.Quorum {
		return nil
	}
	why, agreed := reasons.Agreed(c.Voters())
	if !agreed {
		return nil
	}
	return fmt.Errorf("%w: %s; get the current pbft.yaml from an operator whom you trust, and start again with it",
		ErrOutdated, why)
}

// supersededBy returns why the party cannot follow the cluster that a report describes, or "" if it might.
func (c *Cluster) supersededBy(r *report) string {
	if !c.unnamed && r.id != (crypto.ClusterID{}) && r.id != c.anchor.Cluster {
		return fmt.Sprintf("the replicas belong to cluster %s, not %s, as happens when a backup is restored, or "+
			"another cluster uses these ports", r.id, c.anchor.Cluster)
	}
	cl := r.present
	if cl == nil {
		cl = r.strangerClaim
	}
	if cl == nil || cl.epoch <= c.Epoch() {
		return ""
	}
	trusted := c.Named(cl.id).anchor.Keys
	kept := c.Voters().Where(func(i int) bool { return i < len(cl.keys) && cl.keys[i].Equal(trusted[i]) })
	if kept.Len() >= c.anchor.Quorum {
		return "" // Once these voters answer, the party will believe them without a proof.
	}
	return fmt.Sprintf("the replicas are in epoch %d, with members that the file cannot verify, as happens after a seal",
		cl.epoch)
}

// askID returns the cluster id with which a replica greets any caller, or zero. A restore undoes the grants that came
// after its backup, so a client may be refused and have the wrong file too.
func askID(ctx context.Context, g grpc.ClientConnInterface) (id crypto.ClusterID) {
	ctx, cancel := context.WithTimeout(ctx, outdatedGrace)
	defer cancel()
	stream, err := pbftv1.NewClientServiceClient(g).Session(ctx, grpc.MaxCallRecvMsgSize(maxDescription))
	if err != nil {
		return id
	}
	if first, err := stream.Recv(); err == nil && len(first.GetInfo().GetClusterId()) == len(id) {
		return crypto.ClusterID(first.GetInfo().GetClusterId())
	}
	return id
}

// Staleness returns why replica own could not safely start from a file alone, or "" if the proofs make up for the
// file's age.
func (c *Cluster) Staleness(file *config.Config, own int) string {
	retired := 0
	for i, n := range file.Nodes {
		if _, isRetired := c.FormerIndex(n.Key); !isRetired {
			continue
		}
		if i == own {
			return "it lists this replica's retired key"
		}
		retired++
	}
	if retired > protocol.MaxFaulty(file.NumReplicas()) {
		return fmt.Sprintf("it trusts %d retired keys", retired)
	}
	return ""
}
