//go:build linux

package cluster

import (
	"encoding/binary"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAFirewallPassesOnlyTheConnectionsThatItSawBegin(t *testing.T) {
	const syn, ack = 0x02, 0x10
	n := &Emulator{links: newLinks(3)}
	expect := func(what string, want, from, to int, source, destination uint16, flags byte) {
		t.Helper()
		b := packetTo(to, 40)
		ip := b[virtioHeader:]
		ip[9] = unix.IPPROTO_TCP
		binary.BigEndian.PutUint16(ip[20:], source)
		binary.BigEndian.PutUint16(ip[22:], destination)
		ip[33] = flags

		n.links.send(0, from, b)
		if got := len(arrivals(n.links)); got != want {
			t.Errorf("%s: %d packets arrived, want %d", what, got, want)
		}
	}

	expect("before the fault", 1, 0, 1, 40000, Port, syn)

	n.ForgetConnections(1, 0)
	expect("a new connection", 1, 0, 1, 40001, Port, syn)
	expect("the answer on it", 1, 1, 0, Port, 40001, ack)
	expect("the old connection", 0, 0, 1, 40000, Port, ack)
	expect("the answer on that", 0, 1, 0, Port, 40000, ack)

	n.BreakLink(0, 1)
	expect("a broken link", 0, 1, 0, 40002, Port, syn)
	expect("another link", 1, 0, 2, 40000, Port, ack)
}
