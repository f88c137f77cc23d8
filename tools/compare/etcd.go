//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

const members = 3 // Three nodes tolerate one crash.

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
		cmd, err := subcommand("node", m)
		if err != nil {
			return err
		}
		if err := c.start(cmd); err != nil {
			return err
		}
	}
	return c.waitUntilReady(ctx, func(ctx context.Context) error {
		_, err := c.leader(ctx)
		return err
	})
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
			return "", fmt.Errorf("%s does not know of a leader", e)
		case s.Leader == s.Header.MemberId:
			endpoint = e
		}
	}
	if endpoint == "" {
		return "", errors.New("the leader has just changed")
	}
	return endpoint, nil
}

// target returns the leader. All clients talk to it, which spares the followers the work of forwarding requests.
func (c *etcd) target(ctx context.Context) (*target, error) {
	leader, err := c.leader(ctx)
	return &target{Endpoint: leader, Certificate: c.certificate, Processes: c.pids()}, err
}

func (c *etcd) fill(ctx context.Context) error {
	t, err := c.target(ctx)
	if err != nil {
		return err
	}
	return t.fill(ctx)
}

func (c *etcd) measure(ctx context.Context, l *load) (*figures, error) {
	t, err := c.target(ctx)
	if err != nil {
		return nil, err
	}
	return t.measure(ctx, l)
}
