package command

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
)

// A quorum of votes proves that the hosts agree on a state, but not that it is the latest one, because hosts that have
// lost their data agree too. Each vote therefore says how far its data reaches, and finish compares those claims.

const (
	reachType            = "PBFT VOTE REACH"
	tagReach  crypto.Tag = "pbft1/reach\x00"
)

// An origin says where a host got the state that it votes for. The values are part of the format of a vote.
type origin uint8

const (
	unknownOrigin origin = iota // Release 0.4 sends no reach.
	ownData
	copiedData
	fetchedData
	backupData
	importedData
)

var originNames = map[origin]string{
	ownData: "its own data", copiedData: "a copy of a survivor's data",
	fetchedData: "a replica that lost its data", backupData: "a backup", importedData: "a snapshot of etcd",
}

// A reach says how far a voter's data goes. It is signed, but a faulty voter can sign anything.
type reach struct {
	origin    origin
	executed  uint64 // executed is the last batch of the old epoch that the state contains.
	committed uint64 // committed is the last batch that the host knows to be committed, and at least executed.
	accepted  uint64 // accepted is the last batch that may have been answered.
}

func (x reach) String() string {
	if x.origin == unknownOrigin {
		return "its vote does not say how far its data reaches"
	}
	if x.origin == importedData {
		return "its state is from " + originNames[x.origin]
	}
	return fmt.Sprintf("it has the batches up to %d, from %s", x.executed, originNames[x.origin])
}

func (x reach) encode() []byte {
	b := []byte{byte(x.origin)}
	for _, n := range []uint64{x.executed, x.committed, x.accepted} {
		b = crypto.AppendU64(b, n)
	}
	return b
}

// sign returns the encoded reach for a vote. It travels beside the ballot, so that release 0.4 can still read that.
func (x reach) sign(signer crypto.Signer, cluster crypto.ClusterID, vote string) []byte {
	signature := signer.Sign(cluster, tagReach, crypto.AppendString(x.encode(), vote))
	return crypto.AppendBytes(x.encode(), signature[:])
}

// readReach verifies the encoded reach that came with a ballot, and adds it to the ballot.
func (b *ballot) readReach(data []byte) error {
	in := crypto.NewReader(data)
	x := reach{
		origin:    origin(in.U8()),
		executed:  in.U64(),
		committed: in.U64(),
		accepted:  in.U64(),
	}
	signature := in.Bytes()
	if in.Done() != nil || originNames[x.origin] == "" || x.executed >= b.state.N || x.committed < x.executed {
		return errors.New("its second block is malformed")
	}

	err := crypto.Verify(b.key, b.plan.Cluster, tagReach, crypto.AppendString(x.encode(), b.vote), signature)
	if err == nil {
		b.reach = x
	}
	return err
}
