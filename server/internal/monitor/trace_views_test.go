package monitor

import (
	"fmt"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

func TestAViewChangeKeepsTheStandingAccusationsAndTheUnfinishedBatch(t *testing.T) {
	h := newHost(t, 0)
	h.accept(0, 1)
	h.persist(consensus.RecPrepared, 0, 1)
	h.receive(3, &message.Pace{Slow: true})
	h.receive(2, &message.Pace{Slow: true})
	h.receive(3, &message.Pace{})        // This withdraws the accusation.
	h.receive(2, &message.Pace{View: 1}) // This concerns the next primary.
	h.Asked(1, consensus.NoProgress)
	h.persist(consensus.RecAccept, 1, 1)
	h.Installed(TracePosition{View: 1, Primary: 1})
	h.persist(consensus.RecCommitted, 1, 1)
	h.executed.N = 1
	h.iterate(consensus.InExecuted, 0, nil)

	c := h.Report(&pbftv1.GetTraceRequest{ViewChanges: true}).GetLastViewChange()
	got := fmt.Sprint("batch ", c.GetUnfinishedBatch())
	for _, e := range c.GetEvents() {
		switch e.GetKind() {
		case kindAccusation:
			got += fmt.Sprint(", accused by ", e.GetPeer())
		case kindPrepared:
			got += fmt.Sprint(", prepared in ", e.GetView())
		case kindCommitted:
			got += fmt.Sprint(", committed in ", e.GetView())
		}
	}
	if want := "batch 1, accused by 2, prepared in 0, committed in 1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
