package sim

import (
	"math/rand/v2"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

const raisesFloors = "B80 raises read floors"

// readRegistry lists the behaviours that only drawFloors chooses.
var readRegistry = []registered{
	{raisesFloors, func() layers { return layers{&raisingFloors{}} }},
}

// floorStream is the random stream of drawFloors.
const floorStream = 419

// drawFloors makes the liars raise read floors in half of the plans that have readers.
func drawFloors(p *Plan) {
	r := rand.New(rand.NewPCG(p.Seed, floorStream))
	if !p.hasReaders() || p.Race.Kind != NoRace || p.Strain != NoStrain || r.IntN(2) == 0 {
		return
	}

	for i := range p.Liars {
		p.Liars[i].Behaviours = append(p.Liars[i].Behaviours, raisesFloors)
	}
}

// raisingFloors is a primary that keeps the read floors of f backups out of reach, which are too few to replace it. It
// sends them a proposal at the end of the window, and another one whenever the window has moved. (B80)
type raisingFloors struct{ Honest }

func (*raisingFloors) Tick(l *Liar) {
	info := l.h.core.Info()
	if !l.leads() || info.Status != message.Normal {
		return
	}

	header := message.Header{Epoch: info.Epoch, N: info.LowWatermark + l.Plan.Window, WallUS: l.h.clock()}
	for _, victim := range l.Correct()[:l.F] {
		if l.w.hosts[victim].readFrom.N < header.N {
			l.countLie("B80 distant proposal")
			l.Send(victim, &message.PrePrepare{View: info.View, Batch: message.NewBatch(clusterID, header, nil)})
		}
	}
	l.pause(tick, 10*tick)
}
