package keytable

import (
	"cmp"
	"container/heap"
)

// A batch must not look at every account, because there may be a million. The agendas therefore keep the accounts
// sorted by when they next need attention. They are local, but their order depends only on the state, so all replicas
// attend to the same accounts in each batch.

// The agendas.
const (
	byDeadline = iota // the accounts with a notice or a retention of their own, by when that falls due
	byAge             // the accounts with keys and without a notice, by their oldest key
	bySweeping        // the accounts with forgotten pages, by their cutoff
	numAgendas
)

// The cluster's retention is left out of byDeadline, or a change to it would have to sort all accounts again.

type agendas [numAgendas]agenda

func newAgendas() (all agendas) {
	for i := range all {
		all[i].kind = i
	}
	return all
}

// schedule brings an account's places in the agendas up to date.
func (t *Table) schedule(a *account) {
	waits := a.holdsKeys() && !a.notice.isGiven()
	var oldestUS int64
	if waits {
		oldestUS = t.createdUS(a, a.forgotten)
	}
	t.agendas[byAge].set(a, waits, oldestUS)

	if a.notice.isGiven() {
		t.agendas[byDeadline].set(a, true, a.notice.dueUS)
	} else {
		t.agendas[byDeadline].set(a, waits && a.retention > 0, oldestUS+a.retention.Microseconds())
	}

	t.agendas[bySweeping].set(a, a.forgotten > 0, a.cutoffUS)
}

// An agenda is a heap of accounts, by time and then by name.
type agenda struct {
	kind  int
	items []agendaItem
}

type agendaItem struct {
	timeUS  int64
	account *account
}

// first returns the first account if its time is at most timeUS, and otherwise nil.
func (g *agenda) first(timeUS int64) *account {
	if len(g.items) == 0 || g.items[0].timeUS > timeUS {
		return nil
	}
	return g.items[0].account
}

// set lists an account under a time, or removes it.
func (g *agenda) set(a *account, listed bool, timeUS int64) {
	switch i := a.places[g.kind] - 1; {
	case listed && i < 0:
		heap.Push(g, agendaItem{timeUS: timeUS, account: a})
	case listed:
		g.items[i].timeUS = timeUS
		heap.Fix(g, i)
	case i >= 0:
		heap.Remove(g, i)
	}
}

func (g *agenda) Len() int { return len(g.items) }

func (g *agenda) Less(i, j int) bool {
	x, y := g.items[i], g.items[j]
	return cmp.Or(cmp.Compare(x.timeUS, y.timeUS), cmp.Compare(x.account.name, y.account.name)) < 0
}

func (g *agenda) Swap(i, j int) {
	g.items[i], g.items[j] = g.items[j], g.items[i]
	g.items[i].account.places[g.kind] = i + 1
	g.items[j].account.places[g.kind] = j + 1
}

func (g *agenda) Push(x any) {
	item := x.(agendaItem)
	g.items = append(g.items, item)
	item.account.places[g.kind] = len(g.items)
}

func (g *agenda) Pop() any {
	last := len(g.items) - 1
	item := g.items[last]
	g.items = g.items[:last]
	item.account.places[g.kind] = 0
	return item
}
