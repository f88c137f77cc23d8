package replica

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

func TestEmptyRequestsAreChargedForTheirMemory(t *testing.T) {
	b := served{&Replica{inbox: newInbox(4)}}
	if why := b.submit(request.GroupView{Count: 256}, consensus.Source{}, nil); why != consensus.OK {
		t.Fatalf("the group was refused: %v", why)
	}
	if got := b.inbox.waiting().Clients.Bytes; got != 256*128 {
		t.Errorf("%d bytes are counted for 256 empty requests, want 128 for each", got)
	}
}
