package clienttable

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A cluster switches to keys while its client table is full. Clients without a grant are evicted, starting with the
// one that has been idle the longest. A client with a grant keeps all of its entries, however long it has been idle.
func TestClientsFromBeforeTheKeysAreEvictedToMakeRoom(t *testing.T) {
	const room = 4
	l := newLab(t, func(c *Config) { c.MaxClients = AdminIDs + room })
	for i := range l.cfg.MaxClients {
		l.one(fmt.Sprintf("old-%04d/x", i), 0, "")
	}
	l.cfg.Limits.Signed = true
	l = l.restarted()
	for i, name := range []string{"old-0000", "new-0", "new-1"} { // old-0000 takes up two entries.
		if err := l.grant(grantFor(name, byte(1+i), request.RightSubmit)); err != nil {
			t.Fatalf("granting %s: %v", name, err)
		}
	}
	if err := l.grant(grantFor("more", 9, request.RightSubmit)); !strings.Contains(fmt.Sprint(err), "max_clients") {
		t.Errorf("granting one name too many: got %v, want an error about max_clients", err)
	}
	for i := range AdminIDs {
		l.execute(fmt.Sprint("admin/", i), 0, "")
	}
	for _, c := range l.sortedClients() {
		if name := request.NameOf(c.name); name != "old-0000" && strings.HasPrefix(name, "old-") {
			t.Errorf("%s has no grant, but was not evicted", c.name)
		}
	}
	if ids := l.IDsFrom("old-0000", 10); len(ids) != 2 || l.Len() != l.cfg.MaxClients {
		t.Errorf("the table has %d clients, among them %q; want it full, with both entries of old-0000", l.Len(), ids)
	}
}

func TestAPieceWithAForgedGrantIsRefused(t *testing.T) {
	l, want := newLab(t, withKeys), grantFor("alice", 1, request.RightSubmit)
	if err := l.grant(want); err != nil {
		t.Fatal(err)
	}
	v := l.checkpoint()
	leaf := v.Leaves(0, 1)[0]
	c, err := l.ParsePiece(leaf, v.Piece(0))
	if err != nil || *c.grant != want {
		t.Fatalf("the piece was decoded as %+v, error %v; want the same grant", c, err)
	}
	c.grant = new(grantFor("alice", 2, request.RightSubmit))
	if _, err := l.ParsePiece(leaf, c.AppendPiece(nil)); !strings.Contains(fmt.Sprint(err), "certified") {
		t.Errorf("a piece with a forged key: got %v, want a digest mismatch", err)
	}
}

func TestAnOutdatedNarrowRightDoesNotSurviveATransfer(t *testing.T) {
	l, want := newLab(t, withKeys), grantFor("alice", 1, request.RightQuery)
	if err := l.grant(want); err != nil {
		t.Fatal(err)
	}
	l.byName["alice"].grant.Rights |= request.RightEvents // This is an entry that a transfer keeps.
	l.Replace(l.sortedClients())
	if got := l.GrantOf("alice"); got != want {
		t.Errorf("the grant is %+v, want %+v", got, want)
	}
}

func TestTheRegistersEntryHoldsOnlyItsLastVersion(t *testing.T) {
	l := newLab(t, withKeys)
	for range 2 * l.cfg.ClientWindow { // The entry wraps around its ring of pages.
		l.Register().Serial++
		l.Register().Changed = true
		l.endBatch()
	}
	if got := l.restarted().Register(); !reflect.DeepEqual(got, l.Register()) {
		t.Errorf("the stored register is %+v, want %+v", got, l.Register())
	}
	if got, want := l.byName[registerID].bytes, len(l.Register().Encode()); got != want {
		t.Errorf("the entry counts %d bytes, want %d", got, want)
	}
}
