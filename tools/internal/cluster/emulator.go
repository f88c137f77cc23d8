//go:build linux

package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// An Emulator carries IP packets between hosts in real time, as its links prescribe. Each host is a network namespace
// with the kernel's own TCP, so handshakes, slow start and loss cost as much as they do between real sites. No traffic
// leaves these namespaces. It needs root, /dev/net/tun and the ip command.
type Emulator struct {
	hosts   []*namespace
	began   time.Time
	closing atomic.Bool
	running sync.WaitGroup

	mu        sync.Mutex // mu guards the fields below.
	links     *links
	late      time.Duration // late is the total time by which packets were delivered after they were due.
	delivered int
}

func newEmulator(ctx context.Context, addresses []string) (*Emulator, error) {
	n := &Emulator{began: time.Now(), links: newLinks(len(addresses))}
	for _, address := range addresses {
		h, err := newNamespace(ctx, address)
		n.hosts = append(n.hosts, h)
		if err != nil {
			n.close()
			return nil, err
		}
	}
	n.running.Go(n.carry)
	return n, nil
}

// carry moves packets until the emulator is closed. It waits with ppoll, because Go's timers are too coarse.
func (n *Emulator) carry() {
	const checkClosing = 100 * time.Millisecond
	var devices []unix.PollFd
	for _, h := range n.hosts {
		devices = append(devices, unix.PollFd{Fd: int32(h.tun), Events: unix.POLLIN})
	}
	buffer := make([]byte, 1<<17)
	for !n.closing.Load() {
		wait := unix.NsecToTimespec(int64(min(n.step(devices, buffer), checkClosing)))
		_, _ = unix.Ppoll(devices, &wait, nil) // After a signal, the next step simply finds nothing to do.
	}
}

// step reads from the devices that are ready, delivers what is due, and returns the time until more is due.
func (n *Emulator) step(devices []unix.PollFd, buffer []byte) time.Duration {
	const maxBurst = 64 // One busy host must not hold up the packets of the others.
	n.mu.Lock()
	defer n.mu.Unlock()
	for from, d := range devices {
		for i := 0; i < maxBurst && d.Revents != 0; i++ {
			size, err := unix.Read(int(d.Fd), buffer)
			if err != nil {
				break
			}
			n.links.send(time.Since(n.began), from, buffer[:size])
		}
	}
	now := time.Since(n.began)
	wait := n.links.deliver(now, func(p *packet) {
		n.late += time.Since(n.began) - p.due
		n.delivered++
		_, _ = unix.Write(n.hosts[p.to].tun, p.data) // A failed write counts as a lost packet.
	})
	return max(0, now+wait-time.Since(n.began))
}

// SetDelays sets the one-way delay from every host to every other.
func (n *Emulator) SetDelays(delay func(from, to int) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for from := range n.hosts {
		for to := range n.hosts {
			n.links.sites[from].delay[to] = delay(from, to)
		}
	}
}

// SetRate limits both directions of a host's link to the given rate in Mbit/s.
func (n *Emulator) SetRate(host int, mbit float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links.sites[host].up.mbit = mbit
	n.links.sites[host].down.mbit = mbit
}

// SetCut disconnects a host from all others, or reconnects it.
func (n *Emulator) SetCut(host int, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links.sites[host].cut = cut
}

// Received returns the number of bytes that a host has received so far.
func (n *Emulator) Received(host int) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.links.sites[host].received
}

// Lateness returns the mean time by which the emulator has delivered packets after they were due.
func (n *Emulator) Lateness() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.late / time.Duration(max(n.delivered, 1))
}

func (n *Emulator) close() {
	n.closing.Store(true)
	n.running.Wait()

	for _, h := range n.hosts {
		// Either may never have been opened.
		_ = h.file.Close()
		_ = unix.Close(h.tun)
	}
}
