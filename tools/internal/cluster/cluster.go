//go:build linux

// Package cluster is the harness with which the tools run clusters of real processes. It builds the programs
// (programs.go), gives each host an address (hosts.go), writes the files, starts and stops the processes (cluster.go,
// process.go), queries the replicas (query.go), puts load on them (load.go), and calls them through the
// three client libraries (loader.go).
//
// Unless a tool asks otherwise, a cluster is what "pbftd init" creates for a user: the replicas have keys and disks,
// all connections use TLS, and clients sign their requests.
//
// The package imports nothing from the main module. It therefore works with the programs of the latest release too, and
// does not rely on the client that it tests.
package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Options configure a cluster.
type Options struct {
	Dir      string // Dir holds the configuration, the keys, the data and the logs. The caller removes it.
	Programs Programs
	Replicas int      // Replicas is the initial number of replicas. Zero means four.
	App      string   // App is the application. Empty means "log".
	Settings []string // Settings holds YAML that overrides the configuration from "pbftd init".
	NoKeys   bool     // NoKeys leaves out keys, TLS and signatures.
	Emulated bool     // Emulated connects the hosts with an Emulator instead of the loopback device.
	Env      []string // Env is added to the environment of every command.

	// StartLimit is how long the processes may take to become ready.
	StartLimit time.Duration
	// Liars lists the replicas that run the program "liar". Env selects their lie; see server/replica/lie_on.go.
	Liars []int
	// Banned lists the liars that the others will soon refuse to talk to. Nobody waits for them or their links.
	Banned []int
	// ReplicaCommand, if not nil, returns the program that a replica runs, followed by any further flags.
	ReplicaCommand func(i int) []string
}

// A Cluster is a set of hosts and the processes on them. Replica i runs on host i.
type Cluster struct {
	Options
	*Emulator // Emulator is nil unless Options.Emulated is set.

	Subnet string // Subnet holds the first three bytes of the hosts' addresses.
	// Procs holds the latest process of each replica that has been started, by index.
	Procs []*Process
	// Client is the name of the key that loads use. It is "admin" until Grant is called.
	Client string

	lease   io.Closer
	callers sync.Map // callers holds an *http.Client for each Caller.

	mu       sync.Mutex // mu guards children.
	children []*Process
}

// New returns a cluster that has a directory and addresses, but no files or processes yet. The caller must close it.
func New(ctx context.Context, o Options) (*Cluster, error) {
	o.Replicas = cmp.Or(o.Replicas, 4)
	c := &Cluster{Options: o, Client: "admin"}
	if err := os.MkdirAll(c.Dir, 0o755); err != nil {
		return nil, err
	}
	if err := c.connectHosts(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// Close kills the cluster's processes, and gives up its addresses.
func (c *Cluster) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.children {
		p.Kill()
	}
	for _, client := range c.callers.Range {
		client.(*http.Client).CloseIdleConnections()
	}
	if c.Emulated {
		c.close()
	} else {
		c.lease.Close()
	}
}

// Path returns the path of a file in the cluster's directory.
func (c *Cluster) Path(name ...string) string { return filepath.Join(c.Dir, filepath.Join(name...)) }

// Data returns the data directory of replica i.
func (c *Cluster) Data(i int) string { return c.Path("data", strconv.Itoa(i)) }

// Start creates the configuration and the keys, starts all replicas, and waits until they are ready.
func (c *Cluster) Start(ctx context.Context) error {
	if err := c.configure(ctx); err != nil {
		return err
	}
	for i := range c.Replicas {
		if err := c.StartReplica(i); err != nil {
			return err
		}
	}
	return c.AwaitReady(ctx)
}

func (c *Cluster) configure(ctx context.Context) error {
	var hosts []string
	for i := range c.Replicas {
		hosts = append(hosts, c.Endpoint(i))
	}
	_, err := c.Run(ctx, "pbftd", "init", ".", "--app", cmp.Or(c.App, "log"), "--hosts", strings.Join(hosts, ","))
	if err != nil {
		return err
	}
	f, err := ReadConfig(c.Path("pbft.yaml"), c.Settings...)
	if err != nil {
		return err
	}
	f["data_dir"] = c.Path("data")
	if err := c.markFounders(f); err != nil {
		return err
	}
	if c.NoKeys {
		delete(f, "client_auth")
		delete(f, "admins")
		for _, node := range f.Nodes() {
			delete(node, "key")
		}
	}
	return f.Write(c.Path("pbft.yaml"))
}

// markFounders lets the replicas found the cluster at their start. "pbftd init" does not see to that for emulated
// hosts, or if it belongs to the previous release, whose pbft cannot give the order either.
func (c *Cluster) markFounders(f Config) error {
	for i, node := range f.Nodes() {
		if err := os.MkdirAll(c.Data(i), 0o700); err != nil {
			return err
		}
		mark := filepath.Join(c.Data(i), "may-found.tmp")
		if err := os.WriteFile(mark, fmt.Appendln(nil, node["key"]), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// StartReplica starts replica i with the current configuration file and whatever data it has.
func (c *Cluster) StartReplica(i int) error { return c.StartReplicaOn(i, i) }

// StartReplicaOn is like StartReplica, for a replica that has moved to another host.
func (c *Cluster) StartReplicaOn(host, i int) error {
	command := []string{"pbftd"}
	switch {
	case c.ReplicaCommand != nil:
		command = c.ReplicaCommand(i)
	case slices.Contains(c.Liars, i):
		command = []string{"liar"}
	}
	command = append(command, "-i", strconv.Itoa(i))

	p, err := c.Spawn(host, fmt.Sprint("replica-", i), c.Command(command[0], command[1:]...))
	if err == nil {
		c.Procs = append(c.Procs, make([]*Process, max(0, i+1-len(c.Procs)))...)
		c.Procs[i] = p
	}
	return err
}

// Command prepares one of the programs to run in the cluster's directory, where it finds the configuration and the
// administrator's key.
func (c *Cluster) Command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(c.Programs[program], args...)
	cmd.Dir = c.Dir
	cmd.Env = c.Env
	return cmd
}

// Spawn starts a command on a host. Its output goes to the file name.log, or to its buffers if name is empty.
func (c *Cluster) Spawn(host int, name string, cmd *exec.Cmd) (p *Process, err error) {
	if name != "" {
		name = c.Path(name + ".log")
	}
	err = c.on(host, func() error {
		p, err = StartProcess(cmd, name)
		return err
	})
	if p != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.children = append(slices.DeleteFunc(c.children, func(p *Process) bool { return !p.Running() }), p)
	}
	return p, err
}

// commandLimit turns a command that hangs into a failure.
const commandLimit = time.Minute

// Run runs one of the programs on the clients' host to completion. The process that it returns holds the output.
func (c *Cluster) Run(ctx context.Context, program string, args ...string) (*Process, error) {
	p, err := c.Spawn(Clients, "", c.Command(program, args...))
	if err != nil {
		return nil, err
	}
	return p, p.Wait(ctx, commandLimit)
}

// NewKey has pbft or pbftd create a key file, unless it exists, and returns the public key.
func (c *Cluster) NewKey(ctx context.Context, program, file string) (string, error) {
	p, err := c.Run(ctx, program, "key", file)
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(p.Stdout.String()), nil
}

// Grant creates the key of an ordinary client, and has later loads use it. The flags are those of "pbft grant".
// Unless they name other rights, the client may also read everything, because loads follow feeds and the status. Grant
// is safe to repeat, and does nothing in a cluster without keys.
func (c *Cluster) Grant(ctx context.Context, name string, flags ...string) error {
	if c.NoKeys {
		return nil
	}
	key, err := c.NewKey(ctx, "pbft", name+".pem")
	if err == nil {
		c.Client = name
		_, err = c.Run(ctx, "pbft", append([]string{"grant", name, key, "--rights", "submit,read"}, flags...)...)
	}
	return err
}

// AsClient prepares a pbft command that uses the key of c.Client.
func (c *Cluster) AsClient(args ...string) *exec.Cmd {
	if !c.NoKeys {
		args = append([]string{"--key", c.Client + ".pem"}, args...)
	}
	return c.Command("pbft", args...)
}
