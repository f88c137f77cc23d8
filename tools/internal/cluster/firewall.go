//go:build linux

package cluster

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// A firewall stands between two hosts. It silently drops the packets of every TCP connection whose beginning it has not
// seen.
type firewall struct {
	closed bool // closed is set if it drops new connections too.
	// known holds the ports of each connection that it has seen begin.
	known map[pair]bool
}

// A pair holds two hosts or two ports, the lower one first.
type pair [2]int

func pairOf(a, b int) pair { return pair{min(a, b), max(a, b)} }

// passes reports whether an IP packet gets through.
func (f *firewall) passes(ip []byte) bool {
	const tcpHeader, flagsOffset, syn = 20, 13, 0x02
	ipHeader := int(ip[0]&15) * 4
	if f.closed || ip[9] != unix.IPPROTO_TCP || len(ip) < ipHeader+tcpHeader {
		return false
	}

	tcp := ip[ipHeader:]
	ports := pairOf(int(binary.BigEndian.Uint16(tcp)), int(binary.BigEndian.Uint16(tcp[2:])))
	if tcp[flagsOffset]&syn != 0 {
		f.known[ports] = true
	}
	return f.known[ports]
}

// BreakLink silently drops all packets between two hosts.
func (n *Emulator) BreakLink(a, b int) { n.setFirewall(a, b, &firewall{closed: true}) }

// ForgetConnections silently drops the packets of the open connections between two hosts, as a restarted firewall or
// NAT does. New connections work.
func (n *Emulator) ForgetConnections(a, b int) {
	n.setFirewall(a, b, &firewall{known: map[pair]bool{}})
}

func (n *Emulator) setFirewall(a, b int, f *firewall) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links.firewalls[pairOf(a, b)] = f
}
