package replica

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/driver"
)

func TestSmallFramesAreChargedForTheirMemory(t *testing.T) {
	r := &Replica{inbox: newInbox(4)}
	const frames, bytes = 1000, 14
	for range frames {
		(*handler)(r).Receive(3, 0, []message.Message{&message.Status{Status: message.Normal}}, bytes)
	}
	if got := r.inbox.waiting().Peers.Bytes; got < frames*driver.MessageCost {
		t.Errorf("%d bytes are counted for %d messages, want at least MessageCost for each", got, frames)
	}
}

// Each iteration of the event loop takes part of the flood and everything that other peers sent. The flood stays in
// order across iterations.
func TestNobodyWaitsBehindAFloodOfAnotherPeer(t *testing.T) {
	r := &Replica{inbox: newInbox(4)}
	sent := uint64(0)
	flood := func(votes int) {
		var frame []message.Message
		for range votes {
			frame = append(frame, &message.Prepare{N: sent})
			sent++
		}
		(*handler)(r).Receive(3, 0, frame, 44*votes)
	}
	flood(5*driver.PeerWork + 7) // a single large frame
	for range 3 * driver.PeerWork / 100 {
		flood(100)
	}
	(*handler)(r).Receive(1, 0, []message.Message{&message.Commit{}}, 44)

	got, others := uint64(0), 0
	for turn := 1; got < sent; turn++ {
		items, _ := r.inbox.take(nil)
		taken := 0
		for i := range items {
			if items[i].From == 1 {
				others++
				continue
			}
			for _, m := range items[i].Messages {
				if n := m.(*message.Prepare).N; n != got {
					t.Fatalf("iteration %d: got message %d, want %d", turn, n, got)
				}
				got++
				taken++
			}
		}
		if taken == 0 || taken > driver.PeerWork {
			t.Fatalf("iteration %d took %d messages of the flood, want at most %d", turn, taken, driver.PeerWork)
		}
		if turn == 1 {
			if others != 1 {
				t.Error("another peer's message had to wait behind the flood")
			}
			flood(1) // must queue behind the messages that are already waiting
		}
	}
	if f := r.inbox.waiting(); f.Peers != (driver.Load{}) {
		t.Errorf("an empty inbox still has %+v", f.Peers)
	}
}

func TestATurnTakesFewerOfTheExpensiveItems(t *testing.T) {
	r := &Replica{inbox: newInbox(4)}
	var frame []message.Message
	for range 100 {
		frame = append(frame, &message.FetchBody{Digests: make([]crypto.Digest, message.MaxFetch)})
	}
	(*handler)(r).Receive(3, 0, frame, 1<<18)
	items, _ := r.inbox.take(nil)
	if len(items) != 1 || len(items[0].Messages) > 8 {
		t.Errorf("one iteration took %d items, the first with %d queries; want 1 with at most 8",
			len(items), len(items[0].Messages))
	}
}

// A peer's reader blocks while its share of the inbox is full, and resumes once the event loop has made room.
func TestAPeerWithAFullQueueIsNoLongerRead(t *testing.T) {
	b := newInbox(4)
	one := driver.Item{From: 3, Bytes: driver.PeerShare / 4, Work: driver.PeerWork}
	for range 4 {
		b.put(one)
	}
	done := make(chan bool)
	go func() { done <- b.put(one) }()
	total := 0
	for total < 5 {
		items, _ := b.take(nil)
		total += len(items)
		if len(items) > 1 {
			t.Fatalf("one iteration took %d items, want at most 1", len(items))
		}
		if f := b.waiting(); f.Peers.Bytes > driver.PeerShare {
			t.Fatalf("%d bytes are queued, but the share is %d", f.Peers.Bytes, driver.PeerShare)
		}
	}
	if !<-done {
		t.Error("the item was refused")
	}
}
