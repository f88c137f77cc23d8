package backup

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// Setting returns what the replicas agreed on under a name.
func (h *Header) Setting(name string) string {
	for _, v := range h.Agreed {
		if v.Name == name {
			return v.Value
		}
	}
	return ""
}

// verify checks that a quorum of the replicas of a trusted configuration certified the state, and
// with it all agreed values. Without keys that proves nothing: everybody can sign for everybody.
func (h *Header) verify(trusted *config.Config) error {
	n, members := len(trusted.Nodes), 0
	for i, node := range trusted.Nodes {
		if !node.Removed && h.Epoch.Incarnation(i).Number > 0 {
			members++
		}
	}
	if got := h.Setting("replicas"); got != strconv.Itoa(n) {
		return fmt.Errorf("it is of a cluster with %s replicas, the configuration has %d: take the file that was valid at the time of the backup", got, n)
	}
	if !trusted.Derived() && h.Cluster != trusted.ClusterID {
		return fmt.Errorf("it is of cluster %s, the configuration is that of cluster %s", crypto.Digest(h.Cluster).Hex(), crypto.Digest(trusted.ClusterID).Hex())
	}
	file := config.DigestOf(h.Cluster, h.Agreed)
	if e := h.Epoch; e.ConfigDigest(h.Cluster, file) != h.State.ConfigDigest || e != nil && (e.Config != file || len(e.Replicas) != n) {
		return errors.New("its settings are not those of its state")
	}
	v := &message.Verifier{Cluster: h.Cluster, Epoch: h.State.Epoch, Quorum: max(protocol.Quorum(members), trusted.F()+1)} // one of f+1 is correct, so the epoch is right, too
	for i, node := range trusted.Nodes {
		if node.Removed {
			v.Members = append(v.Members, message.Member{})
			continue
		}
		key := crypto.DevelopmentSigner(h.Cluster, i).Public()
		if had := h.Setting(fmt.Sprintf("nodes[%d].key", i)); had != node.Key {
			return fmt.Errorf("replica %d had the key %q, the configuration has %q: name the one that was valid then, with epoch: %s", i, had, node.Key, cmp.Or(h.Setting("epoch"), "0"))
		}
		if node.Key != "" {
			var err error
			if key, err = crypto.ParsePublicKey(node.Key); err != nil {
				return fmt.Errorf("the key of replica %d is %w", i, err)
			}
		}
		v.Members = append(v.Members, message.Member{Key: key, Incarnation: h.Epoch.Incarnation(i).Number})
	}
	if votes := h.Certificate.Votes; len(votes) == 0 || votes[0].N != h.State.N || votes[0].Digest != message.CheckpointDigest(h.Cluster, &h.State) {
		return errors.New("it has no signatures of its state")
	}
	return v.Certificate(&h.Certificate)
}
