//go:build linux

package cluster

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

const (
	device       = "wan0"
	ownNamespace = "/proc/thread-self/ns/net"
)

// A namespace is a network namespace whose only way out is a TUN device. The kernel removes it once its file is closed
// and its processes have ended.
type namespace struct {
	file *os.File
	tun  int // tun is the file descriptor of the device.
}

func newNamespace(ctx context.Context, address string) (*namespace, error) {
	n := &namespace{tun: -1}
	return n, visit(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create a network namespace, which needs root or \"unshare -rn\": %w", err)
		}
		if n.file, err = os.Open(ownNamespace); err != nil {
			return err
		}
		if err := n.openDevice(); err != nil {
			return fmt.Errorf("create a device with /dev/net/tun: %w", err)
		}
		return System(ctx, "sh", "-ec", `
			ip link set lo up # ip is in the package iproute2
			ip link set "$1" addrgenmode none
			ip addr add "$2/32" dev "$1"
			ip link set "$1" txqueuelen 10000 up
			ip route add "${2%.*}.0/24" dev "$1" congctl cubic
		`, "sh", device, address)
	})
}

func (n *namespace) openDevice() (err error) {
	if n.tun, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err != nil {
		return err
	}
	request, err := unix.NewIfreq(device)
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	if err := unix.IoctlIfreq(n.tun, unix.TUNSETIFF, request); err != nil {
		return err
	}
	return unix.IoctlSetInt(n.tun, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4)
}

// do calls f inside the namespace. The processes that f starts and the sockets that it opens stay there.
func (n *namespace) do(f func() error) error {
	return visit(func() error {
		if err := unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter a network namespace: %w", err)
		}
		return f()
	})
}

// visit calls f, which may move the calling thread to another network namespace, and then moves the thread back.
func visit(f func() error) error {
	runtime.LockOSThread()
	home, err := os.Open(ownNamespace)
	if err != nil {
		return err
	}
	defer func() { _ = home.Close() }()
	err = f()
	if stuck := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); stuck != nil {
		return cmp.Or(err, stuck) // The thread stays locked, so that no other goroutine runs in the wrong namespace.
	}
	runtime.UnlockOSThread()
	return err
}
