//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// A caller makes one request of a load over its connection, and waits for the answer. A read ignores the value.
type caller func(ctx context.Context, key, value string) error

// An entrance is one connection to a system that is used without its client library.
type entrance interface {
	put(ctx context.Context, key, value string) error
	get(ctx context.Context, key string) (value string, err error)
}

// callerOf returns a caller that makes the load's kind of request at an entrance.
func (l *load) callerOf(e entrance) caller {
	if !l.Reads {
		return e.put
	}

	return func(ctx context.Context, key, _ string) error {
		value, err := e.get(ctx, key)
		if err != nil {
			return err
		}
		return l.checkValue(value)
	}
}

// dial returns a caller for each of the load's connections. They stay open until the load generator exits.
func (l *targetLoad) dial(ctx context.Context) (callers []caller, err error) {
	var validator *cometClient
	if l.Comet && l.Dir == "" {
		if validator, err = dialComet(l.Endpoint, l.Connections); err != nil {
			return nil, err
		}
	}

	if l.Large && l.Reads {
		if err := l.fillLarge(ctx); err != nil {
			return nil, err
		}
	}

	callers = make([]caller, l.Connections)
	for i := range callers {
		switch {
		case l.Command != "":
			callers[i] = l.runCommand
		case l.Served && l.Proxy != 0:
			callers[i], err = l.dialProxy()
		case l.Dir != "" && l.Plain != "":
			callers[i], err = l.dialPlainReplica(callerName(i))
		case l.Dir != "":
			callers[i], err = l.dialReplicas(callerName(i))
		case l.Comet:
			callers[i] = func(ctx context.Context, key, value string) error { return validator.put(ctx, i, key, value) }
		case l.Plain != "":
			callers[i], err = l.dialPlainEtcd()
		default:
			callers[i], err = l.dialEtcd(ctx)
		}
		if err != nil {
			return nil, fmt.Errorf("connection %d: %w", i, err)
		}
	}
	if validator != nil {
		return callers, nil
	}

	// The other clients connect on first use, and their handshakes should be over before the warm-up begins.
	_, bytes := l.size()
	return callers, prepareAll(len(callers), func(i int) error {
		return callers[i](ctx, key(i), strings.Repeat("v", bytes))
	})
}

// fillLarge stores the values that a load of large reads needs.
func (l *targetLoad) fillLarge(ctx context.Context) error {
	puts := *l
	puts.Reads = false
	callers, err := puts.dial(ctx)
	for i := 0; err == nil && i < largeKeys; i++ {
		err = callers[0](ctx, key(i), strings.Repeat("v", largeValueBytes))
	}
	return err
}

// keysFrom returns the keys of an atomic request that begins with the given one.
func (s shape) keysFrom(first string) (keys []string) {
	from, _ := strconv.Atoi(first[1:]) // The function key has made it.
	for i := range s.Steps {
		keys = append(keys, key((from+i)%keyCount))
	}
	return keys
}

// prefixOf returns the prefix that a key shares with as many keys as a list is to return.
func (s shape) prefixOf(key string) string { return key[:len(key)-len(strconv.Itoa(s.Entries))+1] }

// prepareAll calls f with every number from 0 to n-1, several at a time, and returns the first error.
func prepareAll(n int, f func(i int) error) error {
	var calls errgroup.Group
	calls.SetLimit(32)
	for i := range n {
		calls.Go(func() error { return f(i) })
	}
	return calls.Wait()
}

// dialGRPC returns a connection that uses TLS unless secure is nil.
func dialGRPC(address string, secure *tls.Config) (*grpc.ClientConn, error) {
	security := insecure.NewCredentials()
	if secure != nil {
		security = credentials.NewTLS(secure)
	}
	return grpc.NewClient(address, grpc.WithTransportCredentials(security), grpc.WithNoProxy())
}
