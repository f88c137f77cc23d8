package replica

import (
	"bytes"
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/cli/demofault"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
)

// This file makes a lying primary keep clients' requests from its own core for a while. In all other respects it
// follows the protocol, so the delay is the only thing that the others can hold against it. Only the event loop calls
// these methods.

const (
	// holdTime is less than the default view change timeout, so that timeout alone would never replace the liar. It is
	// more than the pace check tolerates, so a single request is enough to expose it.
	holdTime = 1800 * time.Millisecond

	// Requests beyond these limits go to the core at once.
	maxHeld      = 4096
	maxHeldBytes = 32 << 20

	// lieShy is the variant that serves whatever the other replicas have seen. Only the test build has it.
	lieShy = "shy"
)

// heldRequests lists the requests that the core has yet to see, oldest first.
type heldRequests struct {
	list      []heldRequest
	bytes     int
	confessed bool // confessed is set once the log mentions the lie.
}

type heldRequest struct {
	item  driver.Item
	group []byte
	due   time.Time
}

func (l *demoLiar) isHolding() bool {
	return (l.tells(demofault.Hold) || testLie() == lieShy) && l.replica.leads()
}

// withhold takes the clients' requests out of the items of one iteration, and returns what is left.
func (l *demoLiar) withhold(items []driver.Item) []driver.Item {
	if !l.isHolding() {
		return items
	}

	rest := items[:0]
	for _, item := range items {
		if !l.holdItem(&item) {
			rest = append(rest, item)
		}
	}

	clear(items[len(rest):])
	return rest
}

// holdItem takes the requests out of an item, and reports whether nothing is left of it.
func (l *demoLiar) holdItem(item *driver.Item) bool {
	if len(item.Messages) == 0 {
		in := &item.Input
		return in.Kind == consensus.InRequest && l.hold(*item, &in.Group, in.Source.Retry)
	}

	item.Messages = slices.DeleteFunc(item.Messages, func(m message.Message) bool {
		relay, ok := m.(*message.Relay)
		if !ok {
			return false
		}

		alone := driver.Item{From: item.From, Epoch: item.Epoch, Messages: []message.Message{m}}
		return l.hold(alone, &relay.Group, relay.Watch)
	})
	return len(item.Messages) == 0
}

// hold reports whether it has put aside the item that carries a group. shown says whether the sender claims to have
// sent the group to the other replicas too.
func (l *demoLiar) hold(item driver.Item, g *request.GroupView, shown bool) bool {
	held := &l.held
	_, ofReplica := g.Rejoin()
	if ofReplica || len(held.list) >= maxHeld || held.bytes >= maxHeldBytes {
		return false
	}

	isOtherCopy := func(h heldRequest) bool { return h.item.From != item.From && bytes.Equal(h.group, g.Raw) }
	if testLie() == lieShy && (shown || slices.ContainsFunc(held.list, isOtherCopy)) {
		return false
	}

	if !held.confessed {
		held.confessed = true
		l.replica.log.Warn("holding requests back, as this replica was told to", "delay", holdTime)
	}

	held.list = append(held.list, heldRequest{item: item, group: g.Raw, due: time.Now().Add(holdTime)})
	held.bytes += len(g.Raw)
	return true
}

// release passes on the requests that are due, or all of them if the lie or the view has ended.
func (l *demoLiar) release(now time.Time, loop *driver.Loop) {
	held := &l.held
	held.list = slices.DeleteFunc(held.list, func(h heldRequest) bool {
		if now.Before(h.due) && l.isHolding() {
			return false
		}

		held.bytes -= len(h.group)
		loop.Take(&h.item)
		return true
	})
}
