//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	members = 3 // Three nodes tolerate one that stops.
	// maxTxnOps is etcd's default limit on the number of operations in a transaction.
	maxTxnOps = 128
	// askTimeout bounds connecting to etcd and querying the status of its members.
	askTimeout = 5 * time.Second
)

// etcd is a cluster of etcd nodes.
type etcd struct {
	cluster
	tls         bool
	certificate string // certificate names the file for TLS, and is empty without TLS.
	endpoints   []string
}

// startAll starts the nodes. Each is a copy of this program that runs the subcommand "node".
func (c *etcd) startAll(ctx context.Context) error {
	ports, err := freePorts(3 * members)
	if err != nil {
		return err
	}
	scheme := "http://"
	if c.tls {
		scheme, c.certificate = "https://", filepath.Join(c.dir, "etcd.pem")
		if err := writeCertificate(c.certificate); err != nil {
			return err
		}
	}
	var all []member
	var names []string
	for i := range members {
		m := member{
			Name: fmt.Sprint("n", i), Certificate: c.certificate,
			Client: scheme + address(ports[3*i]), HTTP: scheme + address(ports[3*i+1]), Peer: scheme + address(ports[3*i+2]),
		}
		all, names, c.endpoints = append(all, m), append(names, m.Name+"="+m.Peer), append(c.endpoints, m.Client)
	}
	for _, m := range all {
		m.Cluster = strings.Join(names, ",")
		if err := c.startPart(&m); err != nil {
			return err
		}
	}
	return c.waitUntilReady(ctx, func(ctx context.Context) error {
		_, err := c.leader(ctx)
		return err
	})
}

func (c *etcd) startPart(m *member) error {
	arg, err := json.Marshal(m)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return c.start(self, "node", string(arg))
}

// leader returns the leader's endpoint. It fails unless every node knows of a leader.
func (c *etcd) leader(ctx context.Context) (endpoint string, err error) {
	client, err := connect(c.certificate, c.endpoints...)
	if err != nil {
		return "", err
	}
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for _, e := range c.endpoints {
		s, err := client.Status(ctx, e)
		switch {
		case err != nil:
			return "", fmt.Errorf("%s: %w", e, err)
		case s.Leader == 0:
			return "", fmt.Errorf("%s knows no leader", e)
		case s.Leader == s.Header.MemberId:
			endpoint = e
		}
	}
	if endpoint == "" {
		return "", errors.New("the leader has just changed")
	}
	return endpoint, nil
}

// fill stores a value under every key.
func (c *etcd) fill(ctx context.Context) error {
	const limit = time.Minute
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%d puts took more than %v: this disk is too slow, "+
		"TMPDIR names a folder on another", keys, limit))
	defer cancel()
	leader, err := c.leader(ctx)
	if err != nil {
		return err
	}
	client, err := connect(c.certificate, leader)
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

// measure puts a load on etcd, using this program's subcommand "load". All clients talk to the leader, which spares the
// followers the work of forwarding requests.
func (c *etcd) measure(ctx context.Context, l *load) (*figures, error) {
	leader, err := c.leader(ctx)
	if err != nil {
		return nil, err
	}
	arg, err := json.Marshal(etcdLoad{load: *l, Endpoint: leader, Certificate: c.certificate, Nodes: c.pids()})
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	text, err := output(ctx, l.limit(), self, "load", string(arg))
	if err != nil {
		return nil, err
	}
	return parseFigures(text)
}

// connect returns a client of etcd, which uses TLS unless certificate is empty.
func connect(certificate string, endpoints ...string) (*clientv3.Client, error) {
	config := clientv3.Config{Endpoints: endpoints, DialTimeout: askTimeout}
	if certificate != "" {
		var err error
		if config.TLS, err = mutualTLS(certificate).ClientConfig(); err != nil {
			return nil, err
		}
	}
	return clientv3.New(config)
}

func key(i int) string { return fmt.Sprintf("k%05d", i) }
