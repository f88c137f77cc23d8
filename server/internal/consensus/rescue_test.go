package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestOnlyASoleAdministratorCanLeaveOlderReleasesBehind(t *testing.T) {
	admin, op := request.Key{1}, request.Rescue((&request.Grant{Name: "x"}).AppendOp(nil))
	for _, x := range []struct {
		signer  request.Key
		quorum  int
		version uint64
		want    Reason
	}{{admin, 1, 2, OK}, {request.Key{2}, 1, 2, BadBatch}, {admin, 3, 2, BadBatch}, {admin, 3, 3, OK}} {
		g, err := request.ParseGroup((&request.Group{
			Client: "admin/1", Requests: []request.Request{{Number: 1, Kind: request.KindConfig, Op: op}},
			Signature: append(x.signer[:], make([]byte, request.GroupSignatureSize-len(admin))...),
		}).Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		l := newLab(t, 4, 1, func(c *Config) {
			c.RulesVersion, c.AdminQuorum, c.Admins = x.version, x.quorum, []request.Key{admin}
		})
		b := message.NewBatch(l.c.id, message.Header{N: 1, WallUS: l.c.wallUS}, []request.GroupView{g})
		// A correct primary must never queue what its backups refuse.
		if got, fits := l.admitBatch(b, false), l.fitsBatch(&g); got != x.want || fits != (got == OK) {
			t.Errorf("%+v: admitBatch returns %v, and fitsBatch %t", x, got, fits)
		}
	}
}

func TestAGrantCitesARevisionOnlyFromVersion10On(t *testing.T) {
	op := (&request.Grant{Name: "x", Rights: request.RightSubmit, IDs: 1}).AppendCitingOp(nil, 1)
	g, err := request.ParseGroup((&request.Group{
		Client: "admin/1", Requests: []request.Request{{Number: 1, Kind: request.KindConfig, Op: op}},
		Signature: make([]byte, request.GroupSignatureSize),
	}).Append(nil))
	if err != nil {
		t.Fatal(err)
	}

	for version, want := range map[uint64]Reason{9: BadBatch, 10: OK} { //maporder: the cases are independent
		l := newLab(t, 4, 1, func(c *Config) { c.RulesVersion = version })
		b := message.NewBatch(l.c.id, message.Header{N: 1, WallUS: l.c.wallUS}, []request.GroupView{g})
		if got, fits := l.admitBatch(b, false), l.fitsBatch(&g); got != want || fits != (got == OK) {
			t.Errorf("under version %d, admitBatch returns %v, and fitsBatch %t", version, got, fits)
		}
	}
}
