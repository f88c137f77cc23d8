package clienttable

import (
	"strconv"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// maxServiceID is the highest k of a service id NAME/~k. The libraries have a range of numbers for each.
	maxServiceID = 255

	// An id counts as busy for this long after a batch has executed one of its requests.
	busyFor = time.Second
)

// ServiceIDs describes the ids among which the processes of a service spread out. The index 0 stands for the name
// itself, and k for the id NAME/~k.
type ServiceIDs struct {
	Idle, Busy []uint32

	// Creatable is the lowest index that has never been used, or 0 if using it would leave less than half of the name's
	// quota free.
	Creatable uint32
}

// NoteUse records that the current batch, which has the given agreed time, has used the clients that it has opened.
func (t *Table) NoteUse(timeUS int64) {
	for _, c := range t.opened {
		c.usedUS = timeUS
	}
}

// ServiceIDs returns the service ids of a granted name, as of an agreed time. It leaves out those that are retired.
func (t *Table) ServiceIDs(name string, timeUS int64) (ids ServiceIDs) {
	holder := t.byName[name]
	if holder == nil || holder.grant == nil {
		return ids
	}

	for k := range uint32(maxServiceID + 1) {
		id := name
		if k > 0 {
			id += "/~" + strconv.Itoa(int(k))
		}

		switch c := t.known(id); {
		case c == nil:
			if 2*(t.grants.ids[name]+1) <= int(holder.grant.IDs) && request.CheckClient(id) == nil {
				ids.Creatable = k
			}
			return ids
		case c.high > request.MaxNumber:
		case timeUS-c.usedUS < busyFor.Microseconds():
			ids.Busy = append(ids.Busy, k)
		default:
			ids.Idle = append(ids.Idle, k)
		}
	}
	return ids
}
