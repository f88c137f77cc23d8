package consensus

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

func TestOnlyPeersThatAreHeardCountAsLowAndOnlyForTheirOwnDisks(t *testing.T) {
	c := newCluster(t, 4, nil)
	backup := c.nodes[1]
	silent := func(e envelope) bool { return e.from == 3 }
	for _, i := range []int{2, 3} {
		c.nodes[i].step(Input{Kind: InDiskSpace, LowDisk: true})
	}

	c.pass(backup.Replica.c.SyncInterval+2, nil)
	if got := backup.Info().LowDisks; got != 0b1100 || !backup.peers[0].status.LowDisk {
		t.Errorf("the low disks are %04b, want 1100, although the primary suspends the timers", got)
	}

	c.pass(backup.idleSilence()+1, silent)
	if got := backup.Info().LowDisks; got != 0b0100 {
		t.Errorf("with replica 3 silent, the low disks are %04b, want 0100", got)
	}
}

func TestWritesAreRefusedWhileADiskIsLowAndThoseWithRoomAreNoQuorum(t *testing.T) {
	for name, tt := range map[string]struct {
		n            int
		low, stopped []int
		want         bool
	}{
		"one low disk":                         {n: 4, low: []int{2}},
		"one low disk beside a stopped backup": {n: 4, low: []int{2}, stopped: []int{3}, want: true},
		"a low primary beside a stopped one":   {n: 4, low: []int{0}, stopped: []int{3}, want: true},
		"two low disks":                        {n: 4, low: []int{2, 3}, want: true},
		"a low replica that has stopped":       {n: 4, low: []int{3}, stopped: []int{3}},
		"two stopped replicas":                 {n: 4, stopped: []int{2, 3}},
		"two low disks of six":                 {n: 6, low: []int{2, 3}},
		"one low and one stopped of seven":     {n: 7, low: []int{2}, stopped: []int{3}},
		"one low and two stopped of seven":     {n: 7, low: []int{2}, stopped: []int{3, 4}, want: true},
	} {
		c := newCluster(t, tt.n, nil)
		check := func(want bool) {
			c.pass(c.nodes[1].idleSilence()+1, func(e envelope) bool { return slices.Contains(tt.stopped, e.from) })
			for i, n := range c.nodes {
				if got := n.Info().WritesRefused; got != want && !slices.Contains(tt.stopped, i) {
					t.Errorf("%s: replica %d refuses writes: %t, want %t", name, i, got, want)
				}
			}
		}

		for _, i := range tt.low {
			c.nodes[i].step(Input{Kind: InDiskSpace, LowDisk: true})
		}
		c.pass(c.nodes[1].Replica.c.SyncInterval+2, nil)
		check(tt.want)

		for _, i := range tt.low {
			c.nodes[i].step(Input{Kind: InDiskSpace, LowDisk: false})
		}
		check(false)
	}
}

func TestOneFaultyReplicaCannotGetWritesRefused(t *testing.T) {
	lies := []message.Status{{}, {LowDisk: true}, {OwnDiskLow: true}, {LowDisk: true, OwnDiskLow: true}}
	for liar := range 4 {
		for _, lie := range lies {
			c := newCluster(t, 4, nil)
			forge := func(e envelope) bool {
				if status, ok := e.msg.(*message.Status); ok && e.from == liar {
					status.LowDisk = lie.LowDisk
					status.OwnDiskLow = lie.OwnDiskLow
				}
				return false
			}
			silence := func(e envelope) bool { return e.from == liar }

			for _, behave := range []func(envelope) bool{forge, silence, forge} {
				for range c.nodes[0].idleSilence() + 2 {
					c.pass(1, behave)
					refuses := func(n *node) bool { return n != c.nodes[liar] && n.Info().WritesRefused }
					if i := slices.IndexFunc(c.nodes, refuses); i >= 0 {
						t.Fatalf("replica %d has made replica %d refuse writes, by saying %+v", liar, i, lie)
					}
				}
			}
			if heard := c.nodes[(liar+1)%4].Info().LowDisks != 0; heard != lie.OwnDiskLow {
				t.Fatalf("the lie %+v has not arrived", lie)
			}
		}
	}
}

// A liar can make the primary suspend the timers, by showing it alone a second low disk.
func TestAPrimaryThatSuspendsTheTimersStillCountsAsHavingRoom(t *testing.T) {
	s := startWith(t, nil, Restored{})
	s.hear(message.Status{LowDisk: true}, 0)
	s.hear(message.Status{LowDisk: true, OwnDiskLow: true}, 2)
	s.hear(message.Status{}, 3)
	if info := s.Info(); info.WritesRefused || !info.TimersSuspended {
		t.Errorf("writes are refused: %t, timers are suspended: %t", info.WritesRefused, info.TimersSuspended)
	}
}
