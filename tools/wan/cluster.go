//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

// port is the public port of every replica. Each replica has its own network namespace, so none of the machine's ports
// is used.
const port = ":26000"

// A cluster is a set of replicas that use keys, store their data on disk, and otherwise have the default settings.
// Replica i runs on host i, and the clients run on the last host.
type cluster struct {
	*network
	*options
	dir       string
	d         time.Duration // d is the one-way delay between the hosts.
	tls       *tls.Config
	processes []*process.Process // processes holds the process of each replica.
	children  []*process.Process // children holds every process that was started.
}

// startReplicas creates the cluster's files, starts all replicas, and waits until they are ready.
func (c *cluster) startReplicas(ctx context.Context) error {
	if err := c.configure(ctx); err != nil {
		return err
	}
	for i := range c.replicas {
		if err := c.startReplica(i); err != nil {
			return err
		}
	}
	return process.Poll(ctx, 100*time.Millisecond, time.Minute, func() (string, error) {
		for i := range c.replicas {
			if _, err := c.get(ctx, i, "/readyz"); err != nil {
				log, _ := os.ReadFile(c.logFile(i))
				return fmt.Sprintf("replica %d is not ready: %v\n%s", i, err, process.Tail(string(log))), nil
			}
		}
		return "", nil
	})
}

// configure writes the cluster's files, and loads the key and the certificates that c needs to fetch metrics.
func (c *cluster) configure(ctx context.Context) error {
	var addresses []string
	for _, h := range c.hosts[:c.replicas] {
		addresses = append(addresses, h.address+port)
	}
	create := exec.CommandContext(ctx, filepath.Join(c.bin, "pbftd"), "init", c.dir,
		"--hosts", strings.Join(addresses, ","))
	if output, err := create.CombinedOutput(); err != nil {
		return fmt.Errorf("pbftd init: %w\n%s", err, output)
	}
	file := filepath.Join(c.dir, "pbft.yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := os.WriteFile(file, fmt.Appendf(text, "state_machine: kv\n%s\n", c.settings), 0o644); err != nil {
		return err
	}
	admin, err := tls.LoadX509KeyPair(filepath.Join(c.dir, "admin.pem"), filepath.Join(c.dir, "admin.pem"))
	if err != nil {
		return err
	}
	roots, err := os.ReadFile(filepath.Join(c.dir, "cluster.crt"))
	c.tls = &tls.Config{Certificates: []tls.Certificate{admin}, RootCAs: x509.NewCertPool()}
	c.tls.RootCAs.AppendCertsFromPEM(roots)
	return err
}

func (c *cluster) logFile(replica int) string {
	return filepath.Join(c.dir, fmt.Sprintf("replica-%d.log", replica))
}

func (c *cluster) startReplica(i int) error {
	log, err := os.OpenFile(c.logFile(i), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // The process has a descriptor of its own.
	c.processes[i], err = c.start(i, log, log, "pbftd", "-i", strconv.Itoa(i))
	return err
}

// start starts one of the two programs on a host.
func (c *cluster) start(host int, stdout, stderr io.Writer, program string, args ...string) (*process.Process, error) {
	cmd := exec.Command(filepath.Join(c.bin, program), args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, stdout, stderr
	p, err := c.hosts[host].start(cmd)
	if err == nil {
		c.children = append(c.children, p)
	}
	return p, err
}

// setDistance sets the one-way delay between all hosts.
func (c *cluster) setDistance(d time.Duration) {
	c.d = d
	c.setDelays(func(int, int) time.Duration { return d })
}

// limitReplicas limits every replica's link to the given rate in Mbit/s.
func (c *cluster) limitReplicas(mbit float64) {
	for i := range c.replicas {
		c.setRate(i, mbit)
	}
}

// get fetches a path from a replica. It connects from the replica's own host, so there is no delay.
func (c *cluster) get(ctx context.Context, replica int, path string) (string, error) {
	h := c.hosts[replica]
	client := http.Client{
		Transport: &http.Transport{DialContext: h.dial, TLSClientConfig: c.tls, DisableKeepAlives: true},
		Timeout:   20 * time.Second,
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+h.address+port+path, nil)
	if err != nil {
		return "", err
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", path, response.Status, body)
	}
	return string(body), err
}

// metric returns the value of one of a replica's metrics.
func (c *cluster) metric(ctx context.Context, replica int, name string) (float64, error) {
	page, err := c.get(ctx, replica, "/metrics")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(page) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, fmt.Errorf("replica %d has no metric %s", replica, name)
}

// highest returns the highest value that a metric has at any replica.
func (c *cluster) highest(ctx context.Context, name string) (float64, error) {
	values := make([]float64, c.replicas)
	for i := range values {
		var err error
		if values[i], err = c.metric(ctx, i, name); err != nil {
			return 0, err
		}
	}
	return slices.Max(values), nil
}

// stop ends all of the cluster's processes.
func (c *cluster) stop() {
	for _, p := range c.children {
		p.Kill()
	}
}
