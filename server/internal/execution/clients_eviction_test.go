package execution

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// copyClients decodes all clients of e from their pieces.
func copyClients(t testing.TB, e *Engine) (clients []*clienttable.Client) {
	t.Helper()
	for _, w := range e.clients.Windows() {
		c, err := e.clients.DecodePiece(e.clients.Find([]byte(w.Client)).AppendPiece(nil))
		if err != nil {
			t.Fatal(err)
		}
		clients = append(clients, c)
	}
	return clients
}

// reload replaces the client table by a copy of it, as a restart or a state transfer does.
func reload(l *lab) { l.clients.Replace(copyClients(l.t, l.Engine)) }

// storedRegister returns the register as a replica would find it in the pieces of e.
func storedRegister(t testing.TB, e *Engine) *clienttable.Register {
	table := clienttable.New(clienttable.Config{Params: &e.cfg.Params, Store: e.store})
	table.Replace(copyClients(t, e))
	return table.Register()
}

// runBatch executes a batch without a checkpoint, which reload would invalidate.
func runBatch(l *lab, groups ...request.GroupView) *Output {
	x := l.next(groups...)
	x.Checkpoint = false
	return l.Execute(x)
}

// keyedWhenFull returns an engine whose client table was already full when the cluster switched to keys. The entries
// alice/0 to alice/2 were last used in batch aliceN, and all others in batch 0. Among equals, hers are evicted first.
func keyedWhenFull(t *testing.T, keys func(*Config), aliceN uint64) *lab {
	l := newLab(t, &echo{}, keys)
	l.cfg.Limits.Signed = false
	for i := range l.cfg.MaxClients {
		id, n := fmt.Sprint("old-", i), uint64(0)
		if i < 3 {
			id, n = fmt.Sprint("alice/", i), aliceN
		}
		l.clients.Open(new(group(t, id, 1, ops(0)...)), nil, n)
	}
	l.cfg.Limits.Signed = true
	reload(l)
	return l
}

func TestARestartChangesNothingAfterAnEviction(t *testing.T) {
	grant := func(name string, key int, r request.Rights, ids uint32) []byte {
		g := grantFor(name, key, r, ids)
		return g.AppendOp(nil)
	}
	type step struct {
		by int
		id string
		op []byte // op is a grant if id belongs to the name admin.
	}
	for name, test := range map[string]struct {
		begin func() *lab
		steps []step
	}{
		"of clients from before the keys": {
			func() *lab { return keyedWhenFull(t, signedConfig, 0) },
			[]step{
				{0, "admin", grant("bob", 2, request.RightRead, 1)}, // This evicts alice/0 and alice/1.
				{0, "admin", grant("alice", 1, request.RightSubmit, 3)},
				{1, "alice/new", nil},
				{0, "admin", grant("all", 3, request.RightRead, 1000)},
			},
		},
		"of a grant, after a seal has lowered max_clients": {
			func() *lab {
				l := newLab(t, &echo{}, signedConfig)
				runBatch(l, signedBy(t, 0, "admin", request.KindConfig, 100, grant("a", 1, request.RightAdmin, 1)))
				l.cfg.MaxClients = 2
				return l
			},
			[]step{{0, "admin/1", grant("b", 2, request.RightRead, 1)}, {1, "admin/1", grant("c", 3, request.RightRead, 1)}},
		},
	} {
		running, restarting := test.begin(), test.begin()
		for i, s := range test.steps {
			kind := request.KindOperation
			if request.NameOf(s.id) == request.AdminClient {
				kind = request.KindConfig
			}
			g := signedBy(t, s.by, s.id, kind, uint64(i), s.op)
			counted := running.IDs()
			out := runBatch(running, g)
			if a, b := fmt.Sprint(out.Blocks), fmt.Sprint(runBatch(restarting, g).Blocks); a != b {
				t.Errorf("eviction %s, step %d: a running replica answers %s, and a restarted one %s", name, i, a, b)
			}
			for _, name := range out.NewIDs {
				counted[name]++
			}
			for _, name := range out.GoneIDs {
				counted[name]--
			}
			maps.DeleteFunc(counted, func(_ string, n int) bool { return n == 0 })
			reload(restarting)
			if !maps.Equal(counted, restarting.IDs()) {
				t.Errorf("eviction %s, step %d: admission counts different ids than a restarted replica does", name, i)
			}
		}
	}
}

// A seal or a restore can set max_clients to less than what is reserved.
func TestVersion1EvictsNeitherGrantsNorTheRegister(t *testing.T) {
	l := newLab(t, &echo{}, withQuorum)
	c := &council{t: t, run: l.exec}
	c.approve(1, c.grant(0, grantFor("alice", 5, request.RightSubmit, 10)))
	before := l.clients.Windows()
	l.cfg.MaxClients = len(before)
	for i := range 9 {
		l.exec(signedBy(t, 5, fmt.Sprint("alice/", i), request.KindOperation, 1, nil))
	}
	for _, w := range before {
		if l.clients.Find([]byte(w.Client)) == nil {
			t.Errorf("%q was evicted", w.Client)
		}
	}
}

func TestAHolderCannotTakeANameFromBeforeTheKeys(t *testing.T) {
	l := keyedWhenFull(t, withQuorum, 1) // The other entries are evicted first.
	c := &council{t: t, run: func(groups ...request.GroupView) *Output { return runBatch(l, groups...) }}
	c.approve(1, c.grant(0, grantFor("desk", 5, request.RightAdmin, 10)))
	if got := c.grant(5, grantFor("alice", 6, request.RightSubmit, 4)); !strings.Contains(got, "only the administrators") {
		t.Errorf("the holder's grant gets %q, want a refusal", got)
	}
}

func TestAFullRegisterFitsIntoOnePiece(t *testing.T) {
	const admins = 64
	empty := request.Proposal{Approvals: make([]publicKey, admins)}
	proposals := admins * (rules.MaxProposals*empty.Size() + rules.MaxProposalBytes)
	managers := rules.MaxManagedNames * 2 * (4 + request.MaxClientName)
	// The rest is for the proposals of former administrators, and for the counts of client ids.
	if size := proposals + rules.MaxRecordBytes + managers; size > maxPiece*3/4 {
		t.Errorf("the register can grow to %d bytes, want at most three quarters of a piece of %d", size, maxPiece)
	}
}
