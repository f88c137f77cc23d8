package execution

import (
	"reflect"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestOneRejectionIsNoVeto(t *testing.T) {
	l := newLab(t, &echo{}, func(c *Config) { withQuorum(c); c.RulesVersion = 3 })
	c := &council{t: t, run: func(groups ...request.GroupView) *Output { return l.Execute(l.next(groups...)) }}
	var id request.ProposalID
	vote := func(by int, reject bool, want string) {
		t.Helper()
		if got := c.ask(by, (&request.Vote{Proposal: id, Reject: reject}).AppendOp(nil)); !strings.Contains(got, want) {
			t.Fatalf("administrator %d got %q, want %q", by, got, want)
		}
		if !reflect.DeepEqual(storedRegister(t, l.Engine).Encode(), l.clients.Register().Encode()) {
			t.Fatalf("after %q, the stored register is out of date", want)
		}
	}
	c.grant(0, grantFor("desk", 5, request.RightAdmin, 1))
	id = lastOpen(l.Engine)
	vote(0, true, "cannot be taken back")
	vote(1, true, "rejected by 1 of the 2")
	vote(1, true, "rejected by 1 of the 2")
	vote(2, false, "granted")

	c.grant(0, request.Grant{Name: "desk"})
	id = lastOpen(l.Engine)
	vote(5, true, "skipped")
	vote(1, true, "rejected by 1 of the 2")
	vote(2, true, "rejected by 2 of the 2")
	vote(1, false, "was rejected")
}
