package main

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/server/message"
)

// A rawLink takes the place of a replica in its link with replica 0.
type rawLink struct {
	*trial
	index  uint32
	stream pbftv1.PeerService_ConnectClient
}

// replaceBackups moves the trial to a cluster of its own, runs that past a checkpoint, and takes over replicas 1 to 3.
func (x *trial) replaceBackups() (links []rawLink) {
	x.lab = newLab(x.T)
	x.port = x.ports["peer0"]
	for bob, n := x.as("bob", "public0"), uint64(0); bob.metric("pbft_low_watermark") == 0; n++ {
		bob.execute(bob.signed("filler", n, ""))
	}
	digest := x.config.Digest()
	for _, i := range []uint32{1, 2, 3} {
		x.ports[fmt.Sprint("public", i)].kill()
		l := rawLink{trial: x.as(fmt.Sprint("replica-", i), "peer0"), index: i}
		l.serverName = "localhost"
		l.stream = must(pbftv1.NewPeerServiceClient(l.client()).Connect(x.Context()))
		must(0, l.stream.Send(&pbftv1.ConnectRequest{Frame: &pbftv1.PeerFrame{Hello: &pbftv1.Hello{
			Version: message.Version, ClusterId: x.cluster[:], Index: i, Incarnation: 1, ConfigDigest: digest[:], Rebuilds: true,
		}}}))
		l.ping()
		links = append(links, l)
	}
	return links
}

func (l rawLink) tell(m *pbftv1.PeerMessage) {
	must(0, l.stream.Send(&pbftv1.ConnectRequest{Frame: &pbftv1.PeerFrame{Messages: []*pbftv1.PeerMessage{m}}}))
}

func count[T any](all []*pbftv1.PeerMessage, get func(*pbftv1.PeerMessage) *T) int {
	return len(slices.DeleteFunc(slices.Clone(all), func(m *pbftv1.PeerMessage) bool { return get(m) == nil }))
}

// receiveUntil returns the messages up to the first frame that has one of the given kind.
func receiveUntil[T any](l rawLink, get func(*pbftv1.PeerMessage) *T) (all []*pbftv1.PeerMessage) {
	for count(all, get) == 0 {
		all = append(all, must(l.stream.Recv()).GetFrame().GetMessages()...)
	}
	return all
}

func (l rawLink) ping() []*pbftv1.PeerMessage {
	l.tell(&pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Ping{Ping: &pbftv1.Ping{Nonce: 1}}})
	return receiveUntil(l, (*pbftv1.PeerMessage).GetPong)
}

func (l rawLink) vote(n uint64) message.Checkpoint {
	v := message.Checkpoint{Replica: message.ReplicaID(l.index), Incarnation: 1, N: n, Digest: crypto.Digest{1}}
	v.Signature = l.signer().Sign(l.cluster, crypto.TagCheckpoint, v.AppendSigned(nil))
	l.tell(&pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Checkpoint{Checkpoint: &pbftv1.Checkpoint{
		Replica: l.index, Incarnation: 1, N: n, Digest: v.Digest[:], Signature: v.Signature[:],
	}}})
	l.ping()
	return v
}

// changeView sends an abridged view change, and reports whether the replica has asked for the whole one.
func (l rawLink) changeView(votes ...message.Checkpoint) bool {
	m, voters := message.ViewChange{Replica: message.ReplicaID(l.index), Incarnation: 1, NewView: 3}, uint64(0)
	for _, v := range votes {
		m.H, voters = v.N, voters|1<<v.Replica
	}
	m.Certificate.Votes = votes
	m.Signature = l.signer().Sign(l.cluster, crypto.TagViewChange, m.AppendSigned(nil))
	digest := m.Digest(l.cluster)
	short := &pbftv1.AbridgedViewChange{
		ViewChange: &pbftv1.ViewChange{Replica: l.index, Incarnation: 1, NewView: 3, H: m.H, Signature: m.Signature[:]},
		Voters:     voters, Digest: digest[:],
	}
	l.tell(&pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_AbridgedViewChange{AbridgedViewChange: short}})
	return count(l.ping(), (*pbftv1.PeerMessage).GetFetchWholeViewChange) > 0
}

func votesForManyCheckpoints(x *trial) {
	const n = 1600
	links, kept := x.replaceBackups(), uint64(0)
	votes := []message.Checkpoint{links[0].vote(n), links[1].vote(n), links[2].vote(n)}
	for ; kept < 20 && !links[0].changeView(votes...); kept++ {
		links[0].vote(n * (2 + kept))
	}
	x.concludes(kept, " votes were kept")
}

func asksForAViewChangeRepeatedly(x *trial) {
	links := x.replaceBackups()
	links[0].changeView()
	links[1].changeView()
	asker, abridged, whole := links[2], (*pbftv1.PeerMessage).GetAbridgedViewChange, (*pbftv1.PeerMessage).GetViewChange
	got := receiveUntil(asker, abridged)
	for range 100 {
		asker.tell(&pbftv1.PeerMessage{
			Message: &pbftv1.PeerMessage_FetchWholeViewChange{FetchWholeViewChange: &pbftv1.FetchWholeViewChange{View: 3}},
		})
		got = append(got, asker.ping()...)
	}
	flowWithin(x, "whole view changes", count(got, whole), 1, count(got, abridged))
	x.concludes("the limit holds")
}
