package sim

import (
	"testing"

	"github.com/pbft-go/pbft/server/internal/driver"
)

// readSamples counts unordered reads, and the total time until a quorum of correct replicas could answer them.
type readSamples struct{ asked, served, waited int64 }

// sampleReads asks the correct replicas at every interval to wait for their read floor.
func (w *world) sampleReads(from, until, interval int64) *readSamples {
	samples := new(readSamples)
	for began := from; began < until; began += interval {
		ready := 0
		count := func(_ []byte, ok bool) {
			if !ok {
				return
			}
			ready++
			if ready == w.quorum(0) {
				samples.served++
				samples.waited += w.now - began
			}
		}

		samples.asked++
		w.at(began, func() {
			for _, h := range w.hosts {
				if h.liar == nil {
					h.exec.Read(&driver.Read{From: h.readFrom, WaitOnly: true, Answer: count})
				}
			}
		})
	}
	return samples
}

func TestReadsBesideWritesDoNotWaitForTheDisk(t *testing.T) {
	t.Parallel()
	for _, sync := range []int64{5 * millisecond, 100 * millisecond} {
		w := oneWriter(250, sync, func(p *Plan) { p.Clients = append(p.Clients, steady(ModeStream), steady(ModeStream)) })
		end := oneSecond + max(40*sync, 2*oneSecond) // The wait depends on how the disks drift against each other.
		reads := w.sampleReads(oneSecond, end, sync*37/100)
		w.runUntil(t, end+3*sync)

		mean := reads.waited / max(reads.served, 1)
		if reads.served < reads.asked || mean > sync/5 {
			t.Errorf("with syncs of %s, %d of %d reads were answered, after %s on average",
				us(sync), reads.served, reads.asked, us(mean))
		}
	}
}
