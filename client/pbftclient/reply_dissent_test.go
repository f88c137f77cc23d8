package pbftclient

import (
	"crypto/ed25519"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/wire"
)

func wantDissent(t *testing.T, c *Client, want ...Dissent) {
	t.Helper()
	if got := c.Dissent(); !slices.Equal(got, want) {
		t.Errorf("the dissent is %v, want %v", got, want)
	}
}

func TestAFalseBlockCountsWheneverItArrives(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2, 3}, {1, 0, 2, 3}, {1, 2, 0, 3}, {1, 2, 3, 0, 0}} {
		c, s := settled(t, 4)
		c.first = s
		for _, i := range order {
			c.say(t, i, full(5, 7, []string{"lie", "x", "x", "x"}[i]), i < 2)
		}
		wantDissent(t, c, Dissent{0, "results", 1})
	}
}

func TestAFalseBlockCountsAfterItsSessionButNotAfterItsStream(t *testing.T) {
	c, s := settled(t, 4)
	c.say(t, 0, full(5, 7, "x"), true)
	c.say(t, 1, full(5, 7, "x"), true)
	c.conns[2].reopenedAt = c.clock + 1
	c.sessions = c.sessions[:s.handle]
	c.say(t, 2, full(5, 7, "after a seal"), true)
	c.say(t, 3, full(5, 7, "lie"), true)
	wantDissent(t, c, Dissent{3, "results", 1})
}

// After a member has been added or removed, the first results may arrive before the client has followed the change.
func TestReplicasThatHaveChangedTheirMembersAgreeWithThoseThatHaveNot(t *testing.T) {
	c, s := settled(t, 4)
	c.first, c.members = s, []int{0, 1, 2, 3}
	_, c.o.Signer, _ = ed25519.GenerateKey(nil)
	c.cluster = crypto.ClusterID{7}
	s.testCall(t, 7)

	for i, k := range c.conns {
		info := &wire.ServerInfo{
			Cluster: c.cluster, Index: i, Replicas: 4, Normal: true,
			ClientWindow: 1024, MaxGroup: 256, MaxGroupBytes: 256 << 10, MaxOperationBytes: 1 << 20,
		}
		if i%2 == 1 {
			info.Epoch, info.Replicas = 1, 5
		}
		if err := c.onServerInfo(k, info); err != nil {
			t.Fatal(err)
		}
	}

	if c.say(t, 0, full(5, 7, "x"), true)+c.say(t, 1, full(5, 7, "x"), true) != 1 {
		t.Error("two equal results have not answered the request")
	}
	c.say(t, 2, full(5, 7, "x"), false)
	c.say(t, 3, full(5, 7, "x"), true)
	wantDissent(t, c)
}

func TestOnlyReadsOfTheSameBatchAreCompared(t *testing.T) {
	c, s := readingClient(t)
	id := s.testRead(t)
	c.askOthers(c.reads[id])

	for i, a := range []wire.ReadAnswer{{N: 5, Result: valueAt(4)}, {N: 4, Result: valueAt(4)}, {N: 5}, {N: 5}} {
		a.ID = id
		c.hear(i, wire.SessionResponse{Reads: []wire.ReadAnswer{a}})
	}
	wantDissent(t, c, Dissent{0, "results", 1})
}
