package demo

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
)

// A portRange holds the ports from first to last, inclusive.
type portRange struct{ first, last int }

func (r portRange) has(port int) bool { return r.first <= port && port <= r.last }

var (
	unprivileged = portRange{first: 1024, last: 65535}
	// customary holds the ports that most other servers use by default.
	customary = portRange{first: 0, last: 9999}
	// ownDefaults holds the ports of a cluster that the user may start next, with "pbftd --all" or "pbftd init".
	ownDefaults = portRange{first: 30000, last: 30199}
)

// ephemeralPorts returns the ports that the system gives to outgoing connections. The demo avoids them, because such a
// connection could take a replica's port while the replica is stopped. That is why it does not let the system choose
// the ports.
func ephemeralPorts() (r portRange) {
	text, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	if err == nil {
		_, err = fmt.Sscan(string(text), &r.first, &r.last)
	}
	if err != nil {
		return portRange{first: 49152, last: 65535} // This is the standard range, which macOS uses.
	}
	return r
}

func isFree(port int) bool {
	ln, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return false
	}
	_ = ln.Close()
	return true
}

// choosePorts returns n free ports. It avoids the ports that other programs are likely to use, unless no others are
// free. The search begins at a random port, so that demos started at the same time do not choose the same ports.
func choosePorts(n int, ephemeral portRange, free func(port int) bool) ([]int, error) {
	var safe, risky, ports []int
	for port := unprivileged.first; port <= unprivileged.last; port++ {
		if ephemeral.has(port) || customary.has(port) || ownDefaults.has(port) {
			risky = append(risky, port)
		} else {
			safe = append(safe, port)
		}
	}
	for _, candidates := range [][]int{safe, risky} {
		start := rand.IntN(len(candidates) + 1)
		for _, port := range slices.Concat(candidates[start:], candidates[:start]) {
			if free(port) {
				ports = append(ports, port)
			}
			if len(ports) == n {
				return ports, nil
			}
		}
	}
	return nil, fmt.Errorf("the demo needs %d free ports on %s, but could listen on only %d", n, host, len(ports))
}
