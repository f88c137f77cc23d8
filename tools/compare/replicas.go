//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

const replicas = 4 // Four replicas tolerate one that lies.

// pbft is a cluster of this repository's replicas.
type pbft struct {
	cluster
	bin string // bin is the directory that holds pbftd and pbft.
	tls bool   // tls reports whether replicas and clients have keys.
	app string // app is the value of state_machine.
}

func (c *pbft) program(name string) string { return filepath.Join(c.bin, name) }
func (c *pbft) config() string             { return filepath.Join(c.dir, "pbft.yaml") }

// root is the path of the main module, relative to this tool's directory.
const root = "../.."

// build builds pbftd and pbft into the directory bin.
func build(ctx context.Context, bin string) error {
	if _, err := os.Stat(filepath.Join(root, "cmd", "pbftd")); err != nil {
		return fmt.Errorf("%w; run this tool from the repository, with \"go -C tools/compare run .\"", err)
	}
	const limit = 10 * time.Minute // This allows for an empty build cache on a slow machine.
	_, err := output(ctx, limit, command("go", "-C", root, "build", "-o", bin+"/", "./cmd/pbftd", "./cmd/pbft"))
	return err
}

// startAll starts the replicas with the default durability, disk.
func (c *pbft) startAll(ctx context.Context) error {
	if err := c.configure(ctx); err != nil {
		return err
	}
	for i := range replicas {
		if err := c.start(command(c.program("pbftd"), "-i", strconv.Itoa(i), "-c", c.config())); err != nil {
			return err
		}
	}
	err := c.waitUntilReady(ctx, func(ctx context.Context) error {
		status, err := output(ctx, readyTimeout, command(c.program("pbft"), "status", "--json", "-c", c.config()))
		if answers := bytes.Count(status, []byte("\n")); err == nil && answers < replicas {
			return fmt.Errorf("%d of %d replicas answered", answers, replicas)
		}
		return err
	})
	if err != nil || !c.tls {
		return err
	}
	return c.grant(ctx)
}

// configure writes the configuration file and, if TLS is used, the keys.
func (c *pbft) configure(ctx context.Context) error {
	ports, err := freePorts(2 * replicas)
	if err != nil {
		return err
	}
	config := []string{"state_machine: " + c.app, "rules_version: 2", "nodes:"}
	for i := range replicas {
		node := fmt.Sprintf("host: %s, port: %d, peer_port: %d", host, ports[2*i], ports[2*i+1])
		if c.tls {
			key, err := c.newKey(ctx, "pbftd", fmt.Sprintf("replica-%d.pem", i))
			if err != nil {
				return err
			}
			node += ", key: " + key
		}
		config = append(config, "  - {"+node+"}")
	}
	if c.tls {
		key, err := c.newKey(ctx, "pbft", "admin.pem")
		if err != nil {
			return err
		}
		config = append(config, "client_auth: signature", "admins: ["+key+"]")
	}
	return os.WriteFile(c.config(), []byte(lines(config...)), 0o644)
}

// newKey has one of the programs write a private key to a file, and returns the public key.
func (c *pbft) newKey(ctx context.Context, program, file string) (string, error) {
	key, err := output(ctx, readyTimeout, command(c.program(program), "key", filepath.Join(c.dir, file)))
	return string(bytes.TrimSpace(key)), err
}

// These are the client name and the key file of the load generator or the proxy, which is an ordinary client.
const clientName, clientFile = "bench", "bench.pem"

// grant gives the load generator access, with enough client IDs for every shape.
func (c *pbft) grant(ctx context.Context) error {
	key, err := c.newKey(ctx, "pbft", clientFile)
	if err != nil {
		return err
	}
	cmd := command(c.program("pbft"), "grant", clientName, key, "--ids", "1000", "-c", c.config())
	_, err = output(ctx, readyTimeout, cmd)
	return err
}

// fill stores values under nearly all keys, so that reads find a value. "pbft bench" draws its keys at random, so it
// takes seven puts per key to leave only about one key in a thousand empty.
func (c *pbft) fill(ctx context.Context) error {
	const puts, limit = 7 * keys, time.Minute
	since := time.Now()
	for done, seed := 0, 1_000_000; done < puts; seed++ { // No round uses these seeds.
		f, err := c.measure(ctx, &load{shape: shape{InFlight: 2000, Connections: 1}, Seed: seed, Duration: time.Second})
		if err != nil {
			return err
		}
		done += f.Requests
		if time.Since(since) > limit {
			return fmt.Errorf("only %d of %d puts finished within %v; %s", done, puts, limit, slowDisk)
		}
	}
	return nil
}

// measure puts a load on the replicas.
func (c *pbft) measure(ctx context.Context, l *load) (*figures, error) {
	args := []string{"bench", "--workload", "kv-put", "--size", strconv.Itoa(operationBytes)}
	if l.Reads {
		args = []string{"bench", "--workload", "kv-get"}
	}
	args = append(args, "-c", c.config(), "--json", "-", "--keys", strconv.Itoa(keys),
		"--outstanding", strconv.Itoa(l.InFlight), "--connections", strconv.Itoa(l.Connections),
		"--seed", strconv.Itoa(l.Seed), "--warmup", l.Warmup.String(), "--duration", l.Duration.String())
	if c.tls {
		args = append(args, "--key", filepath.Join(c.dir, clientFile))
	}
	text, err := output(ctx, l.limit(), command(c.program("pbft"), args...))
	if err != nil {
		return nil, err
	}
	return parseFigures(text)
}

func parseFigures(text []byte) (*figures, error) {
	var f figures
	if err := json.Unmarshal(text, &f); err != nil {
		return nil, fmt.Errorf("cannot parse the load generator's output %.200q: %w", text, err)
	}
	if f.Requests == 0 {
		return nil, fmt.Errorf("no request was answered, and %d failed: %v", f.Errors, f.ErrorTexts)
	}
	return &f, nil
}
