//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	// maxTxnOps is etcd's default limit on the number of operations in a transaction.
	maxTxnOps = 128
	// askTimeout bounds connecting to an endpoint and querying its status.
	askTimeout = 5 * time.Second
)

// A target is a system that serves etcd's API: either etcd itself or the proxy. Both are filled and measured through
// this type.
type target struct {
	Endpoint    string
	Certificate string // Certificate names the file for TLS, and is empty without TLS.
	Processes   []int  // Processes holds the IDs of the system's processes, for measuring their CPU time.
}

// check returns an error unless the target answers a read.
func (t *target) check(ctx context.Context) error {
	client, err := connect(t.Certificate, t.Endpoint)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_, err = client.Get(ctx, key(0))
	return err
}

// fill stores a value under every key.
func (t *target) fill(ctx context.Context) error {
	const limit = time.Minute
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%d puts took more than %v; %s", keys, limit, slowDisk))
	defer cancel()
	client, err := connect(t.Certificate, t.Endpoint)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	value := strings.Repeat("v", valueBytes)
	for next := 0; next < keys; {
		var ops []clientv3.Op
		for ; next < keys && len(ops) < maxTxnOps; next++ {
			ops = append(ops, clientv3.OpPut(key(next), value))
		}
		if _, err := client.Txn(ctx).Then(ops...).Commit(); err != nil {
			return errors.Join(context.Cause(ctx), err)
		}
	}
	return nil
}

// measure puts a load on the target, using this program's subcommand "load".
func (t *target) measure(ctx context.Context, l *load) (*figures, error) {
	cmd, err := subcommand("load", etcdLoad{load: *l, target: *t})
	if err != nil {
		return nil, err
	}
	text, err := output(ctx, l.limit(), cmd)
	if err != nil {
		return nil, err
	}
	return parseFigures(text)
}

// connect returns a client of etcd's API, which uses TLS unless certificate is empty.
func connect(certificate string, endpoints ...string) (*clientv3.Client, error) {
	config := clientv3.Config{Endpoints: endpoints, DialTimeout: askTimeout, Logger: zap.NewNop()}
	if certificate != "" {
		var err error
		config.TLS, err = mutualTLS(certificate).ClientConfig()
		if err != nil {
			return nil, err
		}
	}
	return clientv3.New(config)
}

func key(i int) string { return fmt.Sprintf("k%05d", i) }
