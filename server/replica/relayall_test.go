package replica_test

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestASingleCallReachesThePrimaryThroughTheOthersAfterARevocation(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, "")
		l.start(0, 1, 2, 3)
		l.awaitVotes(0, 0, 1, 2, 3)
		c := &replicatest.Cluster{Config: l.file}
		admin := newPerson(t, c, "admin", l.admin)
		alice, bob := newPerson(t, c, "alice", nil), newPerson(t, c, "bob", nil)
		admin.grant(1, request.Grant{Name: "alice", Rights: request.RightSubmit, IDs: 1}, alice)
		admin.grant(2, request.Grant{Name: "bob", Rights: request.RightSubmit, IDs: 1}, bob)
		admin.grant(3, request.Grant{Name: "bob"}, nil)

		// Alice calls replica 1, whose relays the primary ignores.
		l.pass(func(to int, in *consensus.Input) bool {
			_, isRelay := in.Msg.(*message.Relay)
			return !isRelay || to != 0 || in.From != 1
		})
		if _, err := alice.submit(alice.sign("alice", 1, request.KindOperation, []byte("put a b"))); err != nil {
			t.Errorf("the request failed with %v:%s", err, l)
		}
		if info := l.info(1); info.View != 0 || info.Status != message.Normal {
			t.Errorf("replica 1 has left view 0:%s", l)
		}
	})
}
