package consensus

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A backup resends its clients' urgent groups with the Watch flag. The first relay may have been lost, so the
// primary must queue them even if it cannot watch them.
func TestSection4_1_5_ThePrimaryTakesWhatItHasNoRoomToWatch(t *testing.T) {
	edit := func(c *Config) { c.MaxPending = 640 } // A peer's share is 160 requests, of which 20 may be watched.
	for self, want := range []int{100, 20} {
		l := newLab(t, 4, self, edit)
		for x := range uint64(100) {
			l.hear(2, &message.Relay{Group: makeGroup(fmt.Sprint("c", x), 1), Watch: true})
		}
		if held, watched := l.peers[2].requests, l.pend.watched.Len(); held != want || watched != 20 {
			t.Errorf("replica %d took %d requests and watches %d, want %d and 20", self, held, watched, want)
		}
	}
}
