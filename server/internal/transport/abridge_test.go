package transport

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/wire"
)

// sized makes a node one of n replicas.
func sized(t *testing.T, n int) func(*Options, *node) {
	return func(o *Options, _ *node) {
		extra := ""
		for i := 4; i < n; i++ {
			extra += fmt.Sprintf("  - {host: localhost, port: %d}\n", 30000+i)
			o.Verifier.Members = append(o.Verifier.Members, message.Member{Key: signer(i).Public()})
		}
		o.Config, o.Verifier.Quorum = testConfig(t, extra+"ckpt_interval: 32\n"), 2*n/3+1
		o.Addrs = slices.Concat(o.Addrs, make([]string, n-4))
	}
}

func voteAt(i int, n uint64, state string) *message.Checkpoint {
	m := &message.Checkpoint{Epoch: testEpoch, Replica: message.ReplicaID(i), N: n, Digest: digestOf(state)}
	m.Signature = signer(i).Sign(testCluster, crypto.TagCheckpoint, m.AppendSigned(nil))
	return m
}

// certifiedChange returns a view change of replica 0 in a cluster of n.
func certifiedChange(n int, view uint64) *message.ViewChange {
	m := &message.ViewChange{Epoch: testEpoch, NewView: view, H: 128, Q: []message.PQ{{N: 129}}}
	for i := range 2*n/3 + 1 {
		m.Certificate.Votes = append(m.Certificate.Votes, *voteAt(i, m.H, "state"))
	}
	m.Signature = signer(0).Sign(testCluster, crypto.TagViewChange, m.AppendSigned(nil))
	return m
}

// tap is a raw link from replica 1 to a node that runs replica 0.
type tap struct {
	*stranger
	node *node
	call stream
}

// newTap connects to a node in a cluster of n.
func newTap(t *testing.T, n int) *tap {
	nd := cluster(t, 1, sized(t, n))[0]
	h, err := parseHello(nd.epoch.Load().hellos[1])
	if err != nil {
		t.Fatal(err)
	}
	h.Index, h.To = 1, 0
	s := dialStranger(t, nd.addr)
	return &tap{s, nd, s.connect(false, h)}
}

// exchange sends messages to the node. It returns what the node has delivered and sent since the previous call.
func (p *tap) exchange(msgs ...*pbftv1.PeerMessage) (got []message.Message, sent []*pbftv1.PeerMessage) {
	marker := &message.FetchCertificate{}
	frame := &pbftv1.PeerFrame{Epoch: testEpoch, Messages: append(msgs, toWire(marker))}
	b, err := proto.Marshal(&pbftv1.ConnectRequest{Frame: frame})
	if err != nil {
		p.t.Fatal(err)
	}
	p.send(p.call, b)
	first := p.node.next(p.t, &got, 1)
	got = slices.Insert(got, 0, first)
	p.node.Send(1, marker)
	for len(sent) == 0 || sent[len(sent)-1].GetFetchCertificate() == nil {
		var raw wire.Raw
		var w pbftv1.ConnectResponse
		if err := p.call.RecvMsg(&raw); err != nil {
			p.t.Fatal(err)
		}
		if err := proto.Unmarshal(raw.Data, &w); err != nil {
			p.t.Fatal(err)
		}
		sent = append(sent, w.GetFrame().GetMessages()...)
	}
	return got[:len(got)-1], sent[:len(sent)-1]
}

// broadcast returns the form in which the node broadcasts m.
func (p *tap) broadcast(m message.Message) *pbftv1.PeerMessage {
	p.node.Broadcast(m)
	_, sent := p.exchange()
	if len(sent) != 1 {
		p.t.Fatalf("a broadcast sent %d messages to one peer", len(sent))
	}
	return sent[0]
}

func TestTheSizeOfAViewChangeDoesNotGrowWithTheCluster(t *testing.T) {
	size := func(n int) int {
		m := certifiedChange(n, 1)
		short, receiver := newTap(t, n).broadcast(m), newTap(t, n)
		receiver.broadcast(&m.Certificate.Votes[0])
		for _, v := range m.Certificate.Votes[1:] {
			receiver.exchange(toWire(&v))
		}
		if got, sent := receiver.exchange(short); len(sent) > 0 || !reflect.DeepEqual(got, []message.Message{m}) {
			t.Errorf("%d replicas: the receiver delivered %v and sent %v, want only the view change", n, got, sent)
		}
		t.Logf("%d replicas: %d bytes instead of %d", n, proto.Size(short), proto.Size(toWire(m)))
		return proto.Size(short)
	}
	if small, large := size(13), size(31); small != large {
		t.Errorf("a view change has %d bytes with 13 replicas, but %d with 31", small, large)
	}
}

func TestSmallClustersGetWholeViewChanges(t *testing.T) {
	m := certifiedChange(13, 1)
	if got := newTap(t, 12).broadcast(m); !proto.Equal(got, toWire(m)) {
		t.Errorf("got %v, want the whole view change", got)
	}
}

func TestAResentViewChangeIsAbridgedButAForwardedOneIsNot(t *testing.T) {
	p := newTap(t, 13)
	p.node.Send(1, certifiedChange(13, 1), testViewChange())
	if _, sent := p.exchange(); sent[0].GetAbridgedViewChange() == nil || sent[1].GetViewChange() == nil {
		t.Errorf("got %v, want an abridged view change and a whole one", sent)
	}
}

func TestAReceiverThatLacksAVoteGetsTheWholeViewChangeAndBlamesNobody(t *testing.T) {
	m := certifiedChange(13, 1)
	resigned, others := m.Certificate.Votes[0], m.Certificate.Votes[1:]
	resigned.Signature[0]++ // This stands for a second valid signature, since a replica trusts its own broadcasts.
	for name, known := range map[string][]message.Checkpoint{
		"a restart":         nil,
		"a withheld vote":   others,
		"another state":     append(slices.Clone(others), *voteAt(0, m.H, "other")),
		"another signature": append(slices.Clone(others), resigned),
	} {
		t.Run(name, func(t *testing.T) {
			nodes := cluster(t, 2, sized(t, 13))
			for _, v := range known {
				nodes[1].Broadcast(&v)
			}
			nodes[0].Broadcast(m)
			if got := nodes[1].next(t, new([]message.Message), 0); !reflect.DeepEqual(got, m) {
				t.Errorf("got %v, want %v", got, m)
			}
			if s := nodes[1].Peers()[0]; s.Rejected > 0 || len(nodes[1].downs) > 0 {
				t.Errorf("the sender was blamed: %+v", s)
			}
		})
	}
}

func TestEachWholeViewChangeTakesOneRoundTripAndIsSentOnlyOnce(t *testing.T) {
	sender, receiver := newTap(t, 13), newTap(t, 13)
	first, second := certifiedChange(13, 1), certifiedChange(13, 2)
	_, requests := receiver.exchange(sender.broadcast(first), sender.broadcast(second))
	_, answers := sender.exchange(slices.Repeat(requests, 50)...)
	if got, _ := receiver.exchange(answers...); !reflect.DeepEqual(got, []message.Message{first, second}) {
		t.Errorf("got %d messages, want each of the two view changes once", len(got))
	}
	if got, _ := receiver.exchange(sender.broadcast(certifiedChange(13, 3))); len(got) != 1 {
		t.Error("the receiver did not remember the votes in the whole view changes")
	}
}

func TestARebuiltViewChangeIsVerified(t *testing.T) {
	p, m := newTap(t, 13), certifiedChange(13, 1)
	m.Signature[0]++
	if got, _ := p.exchange(p.broadcast(m)); len(got) > 0 || p.node.Peers()[0].Reasons[BadSignature] != 1 {
		t.Errorf("a forged view change was not refused: got %v and %+v", got, p.node.Peers()[0])
	}
}

func TestAPeerPaysForTheVotesThatAreRebuiltForIt(t *testing.T) {
	p, m := newTap(t, 31), certifiedChange(31, 1)
	p.node.peers[1].work.SetLimit(0)
	most := workBurst / len(m.Certificate.Votes)
	got, _ := p.exchange(slices.Repeat([]*pbftv1.PeerMessage{p.broadcast(m)}, 2*most)...)
	if len(got) == 0 || len(got) > most {
		t.Errorf("%d view changes were rebuilt, want between 1 and %d", len(got), most)
	}
}

func TestAPeerCanEvictOnlyItsOwnVotes(t *testing.T) {
	p, m := newTap(t, 13), certifiedChange(13, 1)
	p.exchange(toWire(&message.StableCertificate{Certificate: m.Certificate}))
	for i := range uint64(votesKept) {
		own, replayed, forged := voteAt(1, m.H+1+i, "own"), voteAt(2, i, "old"), voteAt(1, m.H+1+i, "forged")
		forged.Replica = 3
		p.exchange(toWire(own), toWire(replayed), toWire(forged))
	}
	if got := p.node.votes.find(m.H, 1<<1|1<<2|1<<3); !slices.Equal(got, m.Certificate.Votes[2:4]) {
		t.Errorf("got the votes %v, want those of replicas 2 and 3", got)
	}
}
