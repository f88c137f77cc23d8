package transport

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func newRouter() *router {
	dropped := new(atomic.Uint64)
	return &router{connect: newOutbox(dropped), bulk: newBulkOutbox(dropped)}
}

// wantFrames empties an outbox, and compares the types of the messages in each frame.
func wantFrames(t *testing.T, o *outbox, want ...string) {
	t.Helper()
	var got []string
	for _, taken := o.take(nil); len(taken) > 0; _, taken = o.take(nil) {
		frame := ""
		for _, e := range taken {
			frame += fmt.Sprintf("%T", e.msg)[len("*message"):]
		}
		got = append(got, frame[1:])
	}
	if !slices.Equal(got, want) {
		t.Errorf("got frames %q, want %q", got, want)
	}
}

func proposalAt(view, n uint64) *message.PrePrepare {
	return &message.PrePrepare{View: view, Batch: &message.Batch{Header: message.Header{N: n}}}
}

func TestVotesDoNotWaitBehindBulkData(t *testing.T) {
	r := newRouter()
	r.put(proposalAt(0, 1), 100)
	r.put(&message.Relay{}, maxInline)
	r.put(&message.Relay{}, 100) // The first frame has enough relays, so this one waits for the next.
	r.put(&message.Relay{}, maxInline+1)
	r.put(proposalAt(0, 2), maxBulkFrame)
	r.put(proposalAt(0, 3), 100) // This one is small, but must stay behind the previous proposal.
	r.put(&message.Piece{}, maxBulkFrame)
	r.put(&message.Piece{}, maxBulkFrame)
	r.put(&message.Commit{}, 100)
	r.put(&message.ViewChange{}, maxBulkFrame)
	wantFrames(t, r.connect, "PrePrepare.Relay.Commit.ViewChange", "Relay")
	wantFrames(t, r.bulk, "PrePrepare", "Piece", "Relay", "PrePrepare", "Piece")
}

func TestAnOfferOvertakesABacklogOfRelays(t *testing.T) {
	r := newRouter()
	r.put(&message.Reply{}, maxFrameRelays)
	r.put(&message.Reply{}, maxFrameRelays)
	r.put(&message.Relay{Offer: true}, maxFrameRelays)
	r.put(&message.Relay{Offer: true}, 100) // Offers have the same limit, or they could hold up the votes.
	r.put(&message.Commit{}, 100)
	wantFrames(t, r.connect, "Reply.Relay.Commit", "Reply.Relay")
}

func TestAProposalDoesNotOvertakeItsNewView(t *testing.T) {
	r := newRouter()
	r.put(&message.NewView{View: 1}, 100)
	r.put(proposalAt(1, 1), 2*maxInline)
	r.put(proposalAt(1, 2), 100)
	wantFrames(t, r.connect, "NewView")
	wantFrames(t, r.bulk, "NewView.PrePrepare.PrePrepare")
}

func TestObsoleteProposalsAreNotSent(t *testing.T) {
	r := newRouter()
	r.put(proposalAt(0, 9), maxBulkFrame)
	r.put(&message.NewView{View: 1}, 100)
	r.put(proposalAt(1, 9), maxBulkFrame)
	r.put(proposalAt(2, 8), maxBulkFrame)
	r.put(proposalAt(2, 9), maxBulkFrame)
	r.put(&message.Status{View: 2, H: 8}, 100)
	wantFrames(t, r.bulk, "PrePrepare")
}

func TestCommittedProposalsDoNotQueueForLong(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r := newRouter()
		r.put(proposalAt(0, 1), maxBulkFrame)
		r.put(proposalAt(0, 2), maxBulkFrame)
		time.Sleep(2 * maxLag)
		r.put(proposalAt(0, 3), maxBulkFrame)
		for committed, want := range []int{3, 2, 1, 1} { // The last proposal is recent, so it stays.
			r.put(&message.Status{LastCommitted: uint64(committed)}, 100)
			if got := r.bulk.queued() / maxBulkFrame; got != want {
				t.Errorf("%d proposals are queued after %d were committed, want %d", got, committed, want)
			}
		}
	})
}
