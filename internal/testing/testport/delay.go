package testport

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"
)

// Delay passes on the connections of a listener to an address, with a delay in each direction, until stop is called.
// It is for the real network, where [Shape] has no effect.
func Delay(ln net.Listener, addr string, delay time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for {
			near, err := ln.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", addr)
			if err != nil {
				near.Close()
				continue
			}

			running.Go(func() { carryLate(ctx, near, far, delay) })
			running.Go(func() { carryLate(ctx, far, near, delay) })
		}
	})

	return func() {
		ln.Close()
		cancel()
		running.Wait()
	}
}

// carryLate copies one direction of a connection, and then closes the receiving end.
func carryLate(ctx context.Context, from, to net.Conn, delay time.Duration) {
	defer context.AfterFunc(ctx, func() { from.Close() })()

	type chunk struct {
		due  time.Time
		data []byte
	}
	line := make(chan chunk, 256) // When it is full, the sender has to wait.
	go func() {
		defer close(line)
		buffer := make([]byte, 32<<10)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			line <- chunk{due: time.Now().Add(delay), data: bytes.Clone(buffer[:n])}
		}
	}()

	defer to.Close()
	for c := range line {
		time.Sleep(time.Until(c.due))
		_, _ = to.Write(c.data) // The other direction notices a broken connection, and ends this one.
	}
}
