//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	// maxTxnOps is etcd's default limit on the number of operations in a transaction.
	maxTxnOps = 128
	// askTimeout bounds connecting to an endpoint and querying its status.
	askTimeout = 5 * time.Second
)

// A target is a system whose load comes from this program: etcd, a proxy, CometBFT, or the replicas themselves.
type target struct {
	Endpoint    string
	HTTP        string // HTTP is the URL at which etcd accepts JSON.
	Dir         string // Dir holds pbft.yaml and the clients' keys. It is set only for a load on the replicas.
	Certificate string // Certificate names the file for TLS, and is empty without TLS.
	Program     string // Program is the path of pbft or etcdctl, for the loads that run them.
	Processes   []int  // Processes holds the IDs of the system's processes, for measuring their CPU time.
	Primary     int    // Primary is the index in Processes of the primary, or of etcd's leader.
	Proxy       int    // Proxy is the ID of the process that is a proxy rather than a node, or zero if there is none.
	Generators  []int  // Generators holds the IDs of the load generator's processes, unless that is this process.
}

// fill stores a value under every key.
func (t *target) fill(ctx context.Context) error {
	const limit = time.Minute
	tooSlow := fmt.Errorf("%d puts took more than %v; %s", keyCount, limit, slowDisk)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, tooSlow)
	defer cancel()
	client, err := connect(t.Certificate, t.Endpoint)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	for next := 0; next < keyCount; {
		var ops []clientv3.Op
		for ; next < keyCount && len(ops) < maxTxnOps; next++ {
			ops = append(ops, clientv3.OpPut(key(next), firstValue(next)))
		}
		if _, err := client.Txn(ctx).Then(ops...).Commit(); err != nil {
			return errors.Join(context.Cause(ctx), err)
		}
	}
	return nil
}

// measure puts a load on the target, using this program's subcommand "load".
func (t *target) measure(ctx context.Context, l *load) (*figures, error) {
	text, _ := json.Marshal(targetLoad{load: *l, target: *t}) // Marshalling these fields cannot fail.
	cmd := exec.Command("/proc/self/exe", "load", string(text))
	cmd.Env = threads()
	p, err := cluster.StartProcess(cmd, "")
	if err != nil {
		return nil, err
	}
	return p.Report(ctx, l.limit())
}

// start starts a server on a host, and counts it and the replicas as the target's processes.
func (t *target) start(c *cluster.Cluster, host int, name string, cmd *exec.Cmd) error {
	p, err := c.Spawn(host, name, cmd)
	if err != nil {
		return err
	}
	c.Procs = append(c.Procs, p)
	for _, p := range c.Procs[len(t.Processes):] {
		t.Processes = append(t.Processes, p.Cmd.Process.Pid)
	}
	return nil
}

// connect returns a client of etcd's API, which uses TLS unless certificate is empty.
func connect(certificate, endpoint string, options ...grpc.DialOption) (*clientv3.Client, error) {
	secure, err := etcdTLS(certificate)
	if err != nil {
		return nil, err
	}
	return clientv3.New(clientv3.Config{
		Endpoints:   []string{endpoint},
		TLS:         secure,
		DialTimeout: askTimeout,
		DialOptions: append(options, grpc.WithNoProxy()),
		Logger:      zap.NewNop(),
	})
}

// etcdTLS returns the TLS settings of etcd's clients, or nil if certificate is empty.
func etcdTLS(certificate string) (*tls.Config, error) {
	if certificate == "" {
		return nil, nil
	}
	files := transport.TLSInfo{CertFile: certificate, KeyFile: certificate + keySuffix, TrustedCAFile: certificate}
	return files.ClientConfig()
}

func key(i int) string { return fmt.Sprintf("k%05d", i) }

// firstValue returns the value with which key i is filled. It begins with the key, so that a reader can recognise it.
func firstValue(i int) string { return key(i) + strings.Repeat("v", valueBytes-len(key(i))) }
