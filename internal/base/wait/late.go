package wait

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// This file waits for what a host may provide only some time after it has started its services, such as the address of
// a VPN, a name or a disk.
//
// There is no deadline, because a server that gave up would stay down after the cause had gone. The log says what is
// missing instead, which also reveals a mistake in the configuration.

const (
	retryPause   = 500 * time.Millisecond
	warningPause = time.Minute
)

// Awaiter returns a function to call after each failed attempt. The function logs what is missing, pauses, and reports
// whether to try again, which is the case until ctx ends. It is not safe for concurrent use.
func Awaiter(ctx context.Context, log *slog.Logger) func(missing error) bool {
	var nextWarning time.Time
	return func(missing error) bool {
		switch now := time.Now(); {
		case nextWarning.IsZero(): // A short wait is part of an ordinary boot.
			log.Info("waiting to start", "reason", missing)
			nextWarning = now.Add(GracePeriod)
		case !now.Before(nextWarning):
			log.Warn("still waiting to start", "reason", missing)
			nextWarning = now.Add(warningPause)
		}

		return Sleep(ctx, retryPause)
	}
}

// IsLateAddress reports whether listening has failed because a name does not resolve, or this host lacks the address.
func IsLateAddress(err error) bool {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		return !strings.Contains(lookup.Name, "/") // A name such as tcp/80x stands for a malformed port.
	}

	// A link-local address is invalid until its interface exists.
	if op, ok := errors.AsType[*net.OpError](err); ok && errors.Is(err, syscall.EINVAL) {
		addr, isTCP := op.Addr.(*net.TCPAddr)
		return isTCP && addr.Zone != ""
	}

	return platform.IsErrno(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.ENODEV)
}

// A ListenFunc opens a port, as net.Listen does.
type ListenFunc = func(network, addr string) (net.Listener, error)

// Listen returns a function that is like listen, but waits for the address until ctx ends.
func Listen(ctx context.Context, log *slog.Logger, listen ListenFunc) ListenFunc {
	return func(network, addr string) (net.Listener, error) {
		await := Awaiter(ctx, log)
		for {
			ln, err := listen(network, addr)
			if !IsLateAddress(err) || !await(err) {
				return ln, err
			}
		}
	}
}
