package clienttable

import (
	"container/heap"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// If clients have keys, only an id's entry in the client table keeps its old signed requests from being executed
// again. An id that a client gives back is therefore retired permanently: its entry is replaced by a system entry in
// the store, and every later request under that id is answered as expired (extensions.md section 4.13).

// retiredKey returns the key of the system entry for a retired id. The digest does not involve the cluster's id,
// because the system entry has to remain valid in a cluster that is restored from a backup.
func retiredKey(id string) []byte {
	sum := sha256.Sum256([]byte(id))
	return append([]byte{'i'}, sum[:16]...)
}

// retiredCountKey returns the key of the system entry that counts the retired ids of a name.
func retiredCountKey(name string) []byte { return append([]byte{'n'}, name...) }

// isRetired reports whether an id that is not in the client table has been retired.
func (t *Table) isRetired(id string) bool {
	if !t.cfg.Store.HasMarks() || !t.cfg.Limits.Signed {
		return false
	}
	_, ok := t.cfg.Store.Mark(retiredKey(id))
	return ok
}

// retiredClient returns a stand-in for the entry of a retired id. All of its numbers are closed.
func retiredClient(id string) *Client {
	return &Client{clientState: clientState{name: id, low: request.MaxNumber + 1}, high: request.MaxNumber + 1}
}

// MayRetire reports whether the rules in force let c retire. If not, a request to retire is an ordinary operation.
func (t *Table) MayRetire(c *Client) bool {
	return t.cfg.RulesVersion >= rules.RetiringSince && t.cfg.Limits.Signed && request.CheckRetirable(c.name) == nil
}

// Retire executes a client's request to retire, and returns its result. The entry stays in the table until the end of
// the batch, when EndBatch removes it.
func (t *Table) Retire(c *Client) string {
	key := retiredCountKey(request.NameOf(c.name))
	count := uint64(1)
	if before, ok := t.cfg.Store.Mark(key); ok {
		count += binary.BigEndian.Uint64(before)
	}
	counted := t.cfg.Store.SetMark(key, binary.BigEndian.AppendUint64(nil, count))

	// System entries are never deleted, so one id in every RetiredPerID keeps its entry, which lets the name's quota bound
	// them too. An id also keeps its entry if there is no room for a system entry. Sliding its window then closes its
	// numbers.
	stored := false
	if counted && count%rules.RetiredPerID != 0 {
		stored = t.cfg.Store.SetMark(retiredKey(c.name), nil)
	}
	if !stored {
		c.slide(request.MaxNumber)
		return rules.RetiredButKept.With()
	}

	t.retired = append(t.retired, c)
	return rules.Retired.With()
}

// dropRetired removes the clients that the batch has retired from the table.
func (t *Table) dropRetired() {
	index := &t.grants
	overQuota := false
	for _, c := range t.retired {
		name := request.NameOf(c.name)
		overQuota = overQuota || index.ids[name] > int(t.GrantOf(name).IDs)
		index.ids[name]--
		heap.Remove(&t.byAge, slices.Index(t.byAge, c))
		t.remove(c)
	}

	// An over-quota name reserves as many entries as it has, so its reservation has shrunk.
	if overQuota {
		t.reindex()
	}
}
