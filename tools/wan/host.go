//go:build linux

package main

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pbft-go/pbft/tools/internal/process"
)

const device = "wan0"

// A host is a network namespace whose only way out is a TUN device. One thread lives in the namespace, and
// starts the host's processes and opens its sockets. When that thread ends, the kernel ends the processes
// and removes the namespace.
type host struct {
	address string
	tun     int // tun is the file descriptor of the device.
	calls   chan func()
}

// The main thread never exits, so it must not become a host's thread.
func init() { runtime.LockOSThread() }

func newHost(index int) (*host, error) {
	h := &host{address: net.IP(append(subnet[:3:3], byte(index+1))).String(), tun: -1, calls: make(chan func())}
	go func() {
		runtime.LockOSThread() // The thread is never unlocked, so it ends with this goroutine.
		for call := range h.calls {
			call()
		}
	}()
	if err := h.do(h.setUp); err != nil {
		h.close()
		return nil, err
	}
	return h, nil
}

// do calls f inside the host's namespace.
func (h *host) do(f func() error) error {
	result := make(chan error)
	h.calls <- func() { result <- f() }
	return <-result
}

// setUp moves the calling thread into a new namespace, and configures the device.
func (h *host) setUp() error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("create a network namespace, which needs root: %w", err)
	}
	if err := h.openDevice(); err != nil {
		return fmt.Errorf("create a device with /dev/net/tun: %w", err)
	}
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join([]string{
		"link set lo up",
		"link set " + device + " addrgenmode none",
		"addr add " + h.address + "/32 dev " + device,
		"link set " + device + " txqueuelen 10000 up",
		fmt.Sprintf("route add %v/24 dev %s congctl cubic\n", net.IP(append(subnet[:3:3], 0)), device),
	}, "\n"))
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("configure the device with ip, from the package iproute2: %w\n%s", err, output)
	}
	return nil
}

func (h *host) openDevice() (err error) {
	if h.tun, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err != nil {
		return err
	}
	request, err := unix.NewIfreq(device)
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	if err := unix.IoctlIfreq(h.tun, unix.TUNSETIFF, request); err != nil {
		return err
	}
	return unix.IoctlSetInt(h.tun, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4)
}

// start starts a process on the host, with as many threads as it would have by default.
func (h *host) start(cmd *exec.Cmd) (p *process.Process, err error) {
	cmd.Env = append(cmd.Env, "GOMAXPROCS=")
	err = h.do(func() error {
		p, err = process.Start(cmd)
		return err
	})
	return p, err
}

// dial connects to an address of the host itself, so the connection has no delay.
func (h *host) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = h.do(func() error {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

func (h *host) close() {
	close(h.calls)
	if h.tun >= 0 {
		_ = unix.Close(h.tun)
	}
}
