//go:build ignore

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

const (
	loaders = 4   // -load uses this many clients.
	flight  = 512 // Each client has this many operations in flight.
)

// load stores each of the keys k0, k1, ... once. The numbers are padded with leading zeros.
func load(ctx context.Context, c *config.Config) error {
	client, err := pbftclient.New(pbftclient.FromConfig(c))
	if err != nil {
		return err
	}
	defer client.Close()
	errs := make([]error, loaders)
	var wg sync.WaitGroup
	for i := range loaders {
		s, err := client.Session("load-" + strconv.Itoa(i))
		if err != nil {
			return err
		}
		wg.Go(func() { errs[i] = loadEvery(ctx, s, i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// loadEvery stores one client's share of the keys, namely those with the indexes from, from+loaders, from+2*loaders and
// so on.
func loadEvery(ctx context.Context, s *pbftclient.Session, from int) error {
	digits := len(strconv.Itoa(*toLoad - 1))
	padding := strings.Repeat("x", *size)
	idle := make(chan *pbftclient.Call, flight)
	for range flight {
		idle <- &pbftclient.Call{Done: func(call *pbftclient.Call) { idle <- call }}
	}
	for i := from; i < *toLoad; i += loaders {
		call := <-idle
		if call.Err != nil {
			return call.Err
		}
		call.Op = fmt.Appendf(call.Op[:0], "put k%0*d ", digits, i)
		call.Op = append(call.Op, padding[min(len(call.Op), len(padding)):]...)
		s.Start(ctx, call)
	}
	for range flight {
		if call := <-idle; call.Err != nil {
			return call.Err
		}
	}
	return nil
}
