//go:build linux

package cluster

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"
	"time"
)

const (
	// virtioHeader is the size of the header before each IP packet. With it, the kernel hands over many TCP
	// segments as one packet, which saves most of the emulator's CPU time.
	virtioHeader = 10

	// maxQueueing is how long a packet may wait for a link of limited rate. Later packets are dropped.
	maxQueueing = 100 * time.Millisecond
)

// subnet holds the first three bytes of every host's address. The last byte is the host's index plus one.
var subnet = []byte{10, 88, 0}

// links models the network by deciding when each packet arrives. It does no I/O and has no clock.
type links struct {
	sites    []site
	inFlight []*packet // inFlight is sorted by the time at which the packets are due.

	firewalls map[pair]*firewall // firewalls has an entry for each pair of hosts that has a firewall between them.
}

// A site is one host's connection to the network.
type site struct {
	up, down    shaper
	delay       []time.Duration // delay is the one-way delay to each host.
	lastArrival []time.Duration // lastArrival is when the last packet to each host arrives.
	received    int             // received is the number of bytes delivered to the host, with all headers.
	cut         bool            // cut reports whether all packets from and to the host are dropped.
}

// A shaper is one direction of a site's link.
type shaper struct {
	mbit float64       // mbit is the rate in Mbit/s, or zero if there is no limit.
	free time.Duration // free is the time at which the queue will be empty.
}

// pass returns when a packet that enters the link at the given time will have passed through it. It reports false if
// the queue is full and the packet is dropped.
func (s *shaper) pass(at time.Duration, size int) (time.Duration, bool) {
	if s.mbit == 0 {
		return at, true
	}
	if s.free-at > maxQueueing {
		return 0, false
	}
	s.free = max(s.free, at) + time.Duration(float64(size)*8000/s.mbit)
	return s.free, true
}

type packet struct {
	due     time.Duration
	to      int
	size    int  // size is the number of bytes that the packet would take on a wire.
	arrived bool // arrived reports whether the packet has entered the receiver's link.
	data    []byte
}

func newLinks(hosts int) *links {
	l := &links{sites: make([]site, hosts), firewalls: map[pair]*firewall{}}
	for i := range l.sites {
		l.sites[i] = site{delay: make([]time.Duration, hosts), lastArrival: make([]time.Duration, hosts)}
	}
	return l
}

// send puts a copy of a packet on its way. Packets that are not addressed to one of the hosts are dropped.
func (l *links) send(now time.Duration, from int, b []byte) {
	if len(b) < virtioHeader+20 {
		return
	}
	ip := b[virtioHeader:]
	to := int(ip[19]) - 1
	if ip[0]>>4 != 4 || !bytes.HasPrefix(ip[16:], subnet) || to < 0 || to >= len(l.sites) {
		return
	}

	if f := l.firewalls[pairOf(from, to)]; f != nil && !f.passes(ip) {
		return
	}

	s := &l.sites[from]
	size := wireSize(b)
	left, ok := s.up.pass(now, size)
	if !ok || s.cut || l.sites[to].cut {
		return
	}

	s.lastArrival[to] = max(s.lastArrival[to], left+s.delay[to]) // Lowering a delay must not reorder packets.
	l.schedule(&packet{due: s.lastArrival[to], to: to, size: size, data: bytes.Clone(b)})
}

// wireSize returns the size of a packet after it has been split into segments, each with its own headers.
func wireSize(b []byte) int {
	ip := b[virtioHeader:]
	segmented := b[1] != 0
	mss := int(binary.NativeEndian.Uint16(b[4:]))
	if !segmented || mss == 0 {
		return len(ip)
	}

	headers := int(ip[0]&15) * 4
	headers += int(ip[headers+12]>>4) * 4
	segments := (len(ip) - headers + mss - 1) / mss
	return len(ip) + (segments-1)*headers
}

// deliver calls arrive for each packet that is due, and returns the time until the next packet is due.
func (l *links) deliver(now time.Duration, arrive func(*packet)) time.Duration {
	for len(l.inFlight) > 0 {
		if l.inFlight[0].due > now {
			return l.inFlight[0].due - now
		}
		p := l.inFlight[0]
		l.inFlight[0] = nil
		l.inFlight = l.inFlight[1:]

		s := &l.sites[p.to]
		if p.arrived {
			s.received += p.size
			arrive(p)
			continue
		}

		p.due, p.arrived = s.down.pass(p.due, p.size)
		if p.arrived {
			l.schedule(p)
		}
	}
	return time.Hour
}

// schedule queues a packet behind all those that are due no later.
func (l *links) schedule(p *packet) {
	behind := sort.Search(len(l.inFlight), func(i int) bool { return l.inFlight[i].due > p.due })
	l.inFlight = slices.Insert(l.inFlight, behind, p)
}
