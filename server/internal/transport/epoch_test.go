package transport

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// nextEpoch returns the proof that the epoch after testEpoch has begun.
func nextEpoch() *message.EpochStart {
	v := testVerifier()
	m := &message.EpochStart{Epoch: message.Epoch{Number: testEpoch + 1, Boundary: 128, Config: v.Config}}
	for i := range v.Members {
		m.Epoch.Replicas = append(m.Epoch.Replicas, m.Before.Incarnation(i))
	}
	m.State = message.State{
		Epoch: testEpoch, N: 128, ConfigDigest: v.Config, NextConfigDigest: m.Epoch.ConfigDigest(testCluster, v.Config),
	}
	for i := range 3 {
		vote := message.Checkpoint{
			Epoch: testEpoch, Replica: message.ReplicaID(i), Incarnation: message.FirstIncarnation,
			N: 128, Boundary: 128, Digest: message.CheckpointDigest(testCluster, &m.State),
		}
		vote.Signature = crypto.DevelopmentSigner(testCluster, i).Sign(testCluster, crypto.TagCheckpoint,
			vote.AppendSigned(nil))
		m.Certificate.Votes = append(m.Certificate.Votes, vote)
	}
	return m
}

// A replica that leaves must pass its proof on, because without its last vote the others could not end their epoch.
func TestAReplicaThatLeavesHandsItsProofOver(t *testing.T) {
	nodes := cluster(t, 3, func(_ *Options, n *node) { n.epochs = make(chan *message.EpochStart, 1) })
	leaving := nodes[1]
	if err := leaving.Leave(nextEpoch()); err != nil {
		t.Fatal(err)
	}
	for _, n := range []*node{nodes[0], nodes[2]} { // The leaving replica dials one, and is dialled by the other.
		proof := <-n.epochs
		if leaving.HandedOver() {
			t.Fatal("HandedOver is true before f+1 replicas have followed")
		}
		if err := n.SetEpoch(proof); err != nil {
			t.Fatal(err)
		}
	}
	for poll, late := time.Tick(time.Millisecond), time.After(time.Minute); !leaving.HandedOver(); {
		select {
		case <-poll:
		case <-late:
			t.Fatal("f+1 replicas have followed, but the replica is still waiting")
		}
	}
}
