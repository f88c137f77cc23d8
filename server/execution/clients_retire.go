package execution

import (
	"container/heap"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
	"github.com/pbft-go/pbft/server/consensus"
)

// If clients have keys, only an id's entry in the client table keeps its old signed requests from being executed
// again. An id that a client gives back is therefore retired permanently: its entry is replaced by a mark in the
// store, and every later request under that id is answered as expired (extensions.md section 4.13).

// retiredKey returns the key of the mark for a retired id. The digest does not involve the cluster's id, because the
// mark has to remain valid in a cluster that is restored from a backup.
func retiredKey(id string) []byte {
	sum := sha256.Sum256([]byte(id))
	return append([]byte{'i'}, sum[:16]...)
}

// retiredCountKey returns the key of the mark that counts the retired ids of a name.
func retiredCountKey(name string) []byte { return append([]byte{'n'}, name...) }

// isRetired reports whether an id that is not in the client table has been retired.
func (e *Engine) isRetired(id string) bool {
	if !e.store.HasMarks() || !e.cfg.Limits.Signed {
		return false
	}
	_, ok := e.store.Mark(retiredKey(id))
	return ok
}

// retiredClient returns a stand-in for the entry of a retired id. All of its numbers are closed.
func retiredClient(id string) *client {
	return &client{clientState: clientState{name: id, low: request.MaxNumber + 1}, high: request.MaxNumber + 1}
}

// known returns the entry of a client, a stand-in if its id has been retired, or nil. It is for queries only.
func (e *Engine) known(id string) *client {
	c := e.clients.byName[id]
	if c == nil && e.isRetired(id) {
		return retiredClient(id)
	}
	return c
}

// mayRetire reports whether the rules in force let c retire. If not, a request to retire is an ordinary operation.
func (e *Engine) mayRetire(c *client) bool {
	return e.cfg.RulesVersion >= rules.RetiringSince && e.cfg.Limits.Signed && request.CheckRetirable(c.name) == nil
}

// retire executes a client's request to retire, and returns its result. The entry stays in the table until the end of
// the batch, when dropRetired removes it.
func (e *Engine) retire(c *client) string {
	key, count := retiredCountKey(request.NameOf(c.name)), uint64(1)
	if before, ok := e.store.Mark(key); ok {
		count += binary.BigEndian.Uint64(before)
	}
	counted := e.store.SetMark(key, binary.BigEndian.AppendUint64(nil, count))
	if !counted || count%rules.RetiredPerID == 0 || !e.store.SetMark(retiredKey(c.name), nil) {
		c.slide(request.MaxNumber)
		return rules.RetiredButKept.With()
	}
	e.run.retired = append(e.run.retired, c)
	return rules.Retired.With()
}

// dropRetired removes the clients that the batch has retired from the table, and reports them in out.
func (t *clientTable) dropRetired(retired []*client, out *Output) {
	a, overQuota := &t.grants, false
	for _, c := range retired {
		name := request.NameOf(c.name)
		overQuota = overQuota || a.ids[name] > int(t.grantOf(name).IDs)
		a.ids[name]--
		heap.Remove(&t.byAge, slices.Index(t.byAge, c))
		t.remove(c)
		out.GoneIDs = append(out.GoneIDs, name)
		out.Executed.Windows = append(out.Executed.Windows, consensus.Window{Client: c.name, Gone: true})
	}
	if overQuota { // An over-quota name reserves as many entries as it has, so its reservation has shrunk.
		t.reindex()
	}
}

// IDsFrom returns up to limit client ids that are in use and belong to the same name as first, in ascending order and
// starting at first.
func (e *Engine) IDsFrom(first string, limit int) (ids []string) {
	name, all := request.NameOf(first), e.clients.sortedClients()
	if first == name && e.clients.byName[name] != nil {
		ids = append(ids, name)
	}
	// Other names, such as "a-b", sort between the name "a" and its ids.
	at, _ := slices.BinarySearchFunc(all, &client{clientState: clientState{name: max(first, name+"/")}}, byID)
	for _, c := range all[at:] {
		if request.NameOf(c.name) != name || len(ids) == limit {
			break
		}
		if c.name != registerID {
			ids = append(ids, c.name)
		}
	}
	return ids
}
