package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// signedBy returns a group that appears to be signed with the given key. The core leaves verifying signatures to
// the transport.
func signedBy(key byte, client string, number uint64, op string) request.GroupView {
	sig := make([]byte, request.GroupSignatureSize)
	sig[0] = key
	g := request.Group{Client: client, Session: 1, Signature: sig, Requests: []request.Request{
		{Number: number, Kind: request.KindOperation, Op: []byte(op), ClientTime: request.NoClientTime},
	}}
	v, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		panic(err)
	}
	return v
}

func signedLab(t *testing.T) *lab {
	return newLab(t, 4, 1, func(c *Config) { c.Limits.Signed = true })
}

// A faulty primary signs a group with a client's name and number using a different key. Execution skips that group,
// and the client's genuine request is still awaited.
func TestSection3_2_AnImpostorTakesNoRequestAway(t *testing.T) {
	l := signedLab(t)
	l.do(Input{Kind: InRequest, Group: signedBy(1, "alice", 7, "pay")})
	batch := message.NewBatch(l.Replica.c.Cluster, message.Header{N: 1},
		[]request.GroupView{signedBy(2, "alice", 7, "steal")})
	l.removeExecuted(batch, []int{0})
	if l.pend.requests != 1 || l.pend.watched.Len() != 1 {
		t.Errorf("%d requests are waiting and %d are watched, want only alice's", l.pend.requests, l.pend.watched.Len())
	}
	own := message.NewBatch(l.Replica.c.Cluster, message.Header{N: 2}, []request.GroupView{signedBy(1, "alice", 7, "pay")})
	l.removeExecuted(own, []int{0}) // This is skipped too, as if alice had since lost the right.
	if l.pend.requests != 0 || l.pend.watched.Len() != 0 || len(l.pend.clients) != 0 || len(l.pend.owners) != 0 {
		t.Errorf("%d requests from %d clients are still waiting, want none", l.pend.requests, len(l.pend.clients))
	}
}

// No correct primary would order such a request, so watching it would cost a correct primary its view.
func TestSection3_2_RequestsOfARevokedClientAreNotAwaited(t *testing.T) {
	l := signedLab(t)
	for i, id := range []string{"alice", "alice/1", "bob"} {
		l.do(Input{Kind: InRequest, Group: signedBy(1, id, uint64(i), "x")})
	}
	l.dropRevoked(5, []string{"alice"})
	if l.pend.requests != 1 || l.pend.clients["bob"] == nil || l.pend.watched.Len() != 1 {
		t.Errorf("%d requests are waiting, want only bob's", l.pend.requests)
	}
	for _, known := range []uint64{4, 5} { // The rights were checked before and after the revocation, respectively.
		l.do(Input{Kind: InRequest, Group: signedBy(1, "alice", 9+known, "late"), Source: Source{Known: known}})
		l.do(Input{
			Kind: InMessage, From: 2, Msg: &message.Relay{Group: signedBy(1, "alice", 20+known, "late"), Known: known},
		})
	}
	if c := l.pend.clients["alice"]; c == nil || c.pending.count != 2 {
		t.Errorf("alice has %+v waiting, want only what was admitted after the revocation", c)
	}
}

func TestARevocationDoesNotAffectOtherNames(t *testing.T) {
	l := signedLab(t)
	l.dropRevoked(5, []string{"alice"})
	l.do(Input{Kind: InRequest, Group: signedBy(1, "bob", 1, "x"), Source: Source{Known: 4}})
	l.do(Input{Kind: InMessage, From: 2, Msg: &message.Relay{Group: signedBy(1, "bob", 2, "x"), Known: 4}})
	if l.pend.requests != 2 {
		t.Errorf("%d of bob's 2 requests are waiting, want both", l.pend.requests)
	}
}

// A name with many client ids gets the same share of a batch as a name with only one.
func TestSection8_2_ANameHasOneShareWhateverItsIDs(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Limits.Signed, c.Depth = true, 1 })
	l.flight.Limit = 1 << 20 // The links are fast.
	large := string(make([]byte, 2000))
	for k := range uint64(30) {
		for _, id := range []string{
			"alice", "bob/1", "bob/2", "bob/3", "bob/4", "bob/5", "bob/6", "bob/7", "bob/8", "bob/9",
		} {
			g := signedBy(1, id, k, large)
			c := l.pend.client(g.Client)
			l.pend.addGroup(c, g, []uint64{k}, -1)
		}
	}
	count := map[string]int{}
	for _, g := range l.selectGroups() {
		count[string(request.NameOf(g.Client))]++
	}
	if a, b := count["alice"], count["bob"]; a+b < 20 || a < b-3 || b < a-3 {
		t.Errorf("a batch has %d groups from alice and %d from bob, want about equally many and 20 or more", a, b)
	}
}
