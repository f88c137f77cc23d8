package replica

import (
	"context"
	"testing"
)

func TestCallersWhoHangUpLeaveLittleForTheEventLoop(t *testing.T) {
	r := &Replica{inbox: newInbox(4)}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for range 10 * maxAsked {
		_, _ = askLoop(gone, r, func() int { return 0 })
	}
	queued := 0
	for items, _ := r.inbox.take(nil); len(items) > 0; items, _ = r.inbox.take(nil) {
		for _, item := range items {
			item.Run()
			queued++
		}
	}
	if queued > maxAsked || len(r.inbox.asked) > 0 {
		t.Errorf("%d questions were queued, and %d still count; want at most %d, and 0", queued, len(r.inbox.asked), maxAsked)
	}
}
