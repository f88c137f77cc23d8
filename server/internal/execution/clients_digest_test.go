package execution

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// TestTheClientsPagesAreHashedInPieces checks that no call holds the executor for long by hashing
// much of the client table. The batch after a checkpoint is the critical one, because it changes
// clients whose pages the digest still needs.
func TestTheClientsPagesAreHashedInPieces(t *testing.T) {
	const clients, window, interval = 50, 1024, 64
	l := newLab(t, newLabMachine(), func(c *Config) { c.ClientWindow = window })
	// execute executes one request for each client, on a different page each time.
	execute := func(checkpoint bool) *message.State {
		var groups []request.GroupView
		for c := range clients {
			x := l.lastN * clienttable.PageSize
			groups = append(groups, group(t, fmt.Sprint("c", c), 1, ops(x%window+x/window)...))
		}
		x := l.next(groups...)
		x.Checkpoint = checkpoint
		return l.Engine.Execute(x).State
	}
	unhashed := func() int { return l.clients.Held().UnhashedPages }
	for n := 1; n <= interval; n++ {
		execute(n == interval)
	}
	const all = clients * window / clienttable.PageSize
	if got := unhashed(); got != all {
		t.Fatalf("%d pages are left to hash after the checkpoint's batch, want all %d", got, all)
	}
	for call := 0; l.hashing != nil; call++ {
		before := unhashed()
		if call%2 == 0 {
			execute(false)
		} else {
			l.Advance()
		}
		if hashed := before - unhashed(); hashed > all/8 {
			t.Fatalf("call %d hashed %d of %d pages, want at most an eighth", call, hashed, all)
		}
	}
}
