//go:build linux

package cluster

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

// packetTo returns an IP packet of the given size, addressed to a host and preceded by its virtio header.
func packetTo(host, size int) []byte {
	b := make([]byte, virtioHeader+size)
	b[virtioHeader] = 0x45
	copy(b[virtioHeader+16:], append(slices.Clone(subnet), byte(host+1)))
	return b
}

func arrivals(l *links) (due []time.Duration) {
	l.deliver(time.Hour, func(p *packet) { due = append(due, p.due) })
	return due
}

func TestAPacketArrivesAfterItsDelay(t *testing.T) {
	l := newLinks(2)
	l.sites[0].delay[1] = 25 * ms
	l.send(ms, 0, packetTo(1, 100))
	if wait := l.deliver(20*ms, func(*packet) { t.Error("the packet is early") }); wait != 6*ms {
		t.Errorf("the packet is due in %v, want 6ms", wait)
	}
	l.sites[0].delay[1] = 0
	l.send(20*ms, 0, packetTo(1, 200))
	var sizes []int
	l.deliver(26*ms, func(p *packet) { sizes = append(sizes, p.size) })
	if !slices.Equal(sizes, []int{100, 200}) || l.sites[1].received != 300 {
		t.Errorf("got packets of %v bytes, %d in all; want them in the order of sending", sizes, l.sites[1].received)
	}
}

func TestALimitedLinkQueuesAndThenDrops(t *testing.T) {
	for _, direction := range []string{"up", "down"} {
		l := newLinks(2)
		if direction == "up" {
			l.sites[0].up.mbit = 1
		} else {
			l.sites[1].down.mbit = 1
		}
		for range 10 {
			l.send(0, 0, packetTo(1, 5000)) // Each takes 40 ms.
		}
		if got, want := arrivals(l), []time.Duration{40 * ms, 80 * ms, 120 * ms}; !slices.Equal(got, want) {
			t.Errorf("%s: packets arrive at %v, want %v", direction, got, want)
		}
	}
}

func TestNothingLeavesTheSubnet(t *testing.T) {
	l := newLinks(2)
	outside := packetTo(1, 40)
	outside[virtioHeader+17]++
	for _, b := range [][]byte{outside, packetTo(2, 40), packetTo(-1, 40), packetTo(1, 40)[:15]} {
		l.send(0, 0, b)
	}
	if got := arrivals(l); len(got) != 0 {
		t.Errorf("%d packets arrived, want none", len(got))
	}
}

func TestEachSegmentPaysForItsHeaders(t *testing.T) {
	b := packetTo(1, 52+3*1448)
	b[1] = 1
	binary.NativeEndian.PutUint16(b[4:], 1448)
	b[virtioHeader+20+12] = 32 / 4 << 4
	if got := wireSize(b); got != 3*1500 {
		t.Errorf("three full segments take %d bytes, want 4500", got)
	}
}

func TestACutHostNeitherSendsNorReceives(t *testing.T) {
	l := newLinks(3)
	l.sites[1].cut = true
	l.send(ms, 0, packetTo(1, 40))
	l.send(2*ms, 1, packetTo(2, 40))
	l.send(3*ms, 0, packetTo(2, 40))
	if got := arrivals(l); !slices.Equal(got, []time.Duration{3 * ms}) {
		t.Errorf("packets arrive at %v, want only the one between hosts 0 and 2, at 3ms", got)
	}
}
