//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

const (
	membersPause = time.Second // This is the longest that a change may keep a client waiting.
	membersThink = 2 * time.Millisecond
	membersLimit = 5 * time.Minute
	peerPort     = 100 // The peer port is this much higher than the public port.
)

// keyedCluster is a cluster whose membership changes. All its replicas and its single administrator have keys.
type keyedCluster struct {
	*cluster
	file  string   // file is the latest configuration file. A file is usable if it lists f+1 current members.
	procs []*keyed // procs is indexed by replica.
}

type keyed struct {
	*process.Process
	key string // key is the path of the replica's key file.
}

// testMembers grows a cluster from four replicas to seven and shrinks it again, replaces a host, rotates every
// replica's key, and changes limits, all under load.
func testMembers(ctx context.Context, c *cluster) error {
	k := &keyedCluster{cluster: c, file: c.config()}
	defer k.end()
	if err := k.begin(ctx); err != nil {
		return err
	}
	rec, err := c.startRecording(args("-seed %d -ops %d -keys %d -think %v -key %s",
		c.o.seed, int64(1e9), lossKeys, membersThink, filepath.Join(c.dir, "admin.pem")))
	if err != nil {
		return err
	}
	defer rec.Kill()
	changes := 0
	for _, step := range k.steps() {
		if err := step(ctx); err != nil {
			return fmt.Errorf("change %d: %w", changes+1, err)
		}
		changes++
	}
	ops, err := rec.stop(ctx)
	if err != nil {
		return err
	}
	r := c.result
	wait := longestWait(ops)
	if wait > membersPause {
		r.fail("a client waited for %v, but the limit is %v", wait.Round(time.Millisecond), membersPause)
	}
	r.failures = append(r.failures, failures(ops)...)
	r.failures = append(r.failures, checkLinear(nil, ops)...)
	r.note = fmt.Sprintf("%d changes, %d operations, longest wait of a client %d ms",
		changes, len(ops), wait.Milliseconds())
	return nil
}

// steps returns the changes in the order in which they are made.
func (k *keyedCluster) steps() (all []func(context.Context) error) {
	for range 3 {
		all = append(all, k.add)
	}
	for _, i := range []int{1, 5, 0} {
		all = append(all, func(ctx context.Context) error { return k.remove(ctx, i) })
	}
	all = append(all, func(ctx context.Context) error { return k.replace(ctx, 3) })
	for _, i := range []int{2, 3, 4, 6} {
		all = append(all, func(ctx context.Context) error { return k.rotate(ctx, i) })
	}
	return append(all, func(ctx context.Context) error {
		_, err := k.member(ctx, "set", "max_clients=20000", "ckpt_interval=64")
		return err
	})
}

// begin creates the keys and the configuration file, and starts four replicas.
func (k *keyedCluster) begin(ctx context.Context) error {
	if err := k.clear(); err != nil {
		return err
	}
	lines := []string{"nodes:"}
	for i := range replicas {
		key, addr, err := k.newHost(ctx, i, "")
		if err != nil {
			return err
		}
		host, port, _ := strings.Cut(addr, ":")
		lines = append(lines, fmt.Sprintf("    - {host: %s, port: %s, key: %s}", host, port, key))
	}
	admin, err := k.output(ctx, "client", "key", filepath.Join(k.dir, "admin.pem"))
	if err != nil {
		return err
	}
	lines = append(lines, "client_auth: signature", "admins: ["+strings.TrimSpace(admin.stdout.String())+"]",
		"data_dir: "+k.data())
	lines = append(lines, merge(k.f.settings, k.o.settings)...)
	if err := os.WriteFile(k.file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		return err
	}
	for i := range replicas {
		if err := k.startMember(i, k.file); err != nil {
			return err
		}
	}
	for i := range replicas {
		if err := k.waitForVote(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// newHost creates the key for a replica that has not started yet, and chooses its address.
func (k *keyedCluster) newHost(ctx context.Context, i int, suffix string) (key, addr string, err error) {
	file := filepath.Join(k.dir, fmt.Sprintf("replica-%d%s.pem", i, suffix))
	made, err := k.output(ctx, "server", "key", file)
	if err != nil {
		return "", "", err
	}
	for len(k.procs) <= i {
		k.procs = append(k.procs, nil)
	}
	k.procs[i] = &keyed{key: file}
	for range portAttempts {
		ports, err := freePorts(1)
		if err != nil {
			return "", "", err
		}
		peer, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[0]+peerPort)))
		if err != nil {
			continue
		}
		_ = peer.Close()
		return strings.TrimSpace(made.stdout.String()), fmt.Sprintf("127.0.0.1:%d", ports[0]), nil
	}
	return "", "", errors.New("cannot find a free pair of ports")
}

func (k *keyedCluster) startMember(i int, file string) error {
	log, err := os.OpenFile(k.log(i), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	cmd := exec.Command(filepath.Join(k.o.bin, "server"), "-i", strconv.Itoa(i), "-c", file, "--key", k.procs[i].key)
	cmd.Stdout, cmd.Stderr = log, log
	k.procs[i].Process, err = process.Start(cmd)
	return err
}

// member runs pbft member as the administrator, and returns its output.
func (k *keyedCluster) member(ctx context.Context, words ...string) (string, error) {
	p, err := k.output(ctx, "client", append([]string{"member", "-c", k.file}, words...)...)
	if err != nil {
		return "", err
	}
	return p.stdout.String(), nil
}

// join starts a new member with the current configuration, and waits until it votes.
func (k *keyedCluster) join(ctx context.Context, i int, data string) error {
	text, err := k.member(ctx, "list", "--file")
	if err != nil {
		return err
	}
	text = regexp.MustCompile(`(?m)^data_dir:.*$`).ReplaceAllString(text, "data_dir: "+data)
	file := filepath.Join(k.dir, fmt.Sprintf("new-%d.yaml", i))
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		return err
	}
	if err := k.startMember(i, file); err != nil {
		return err
	}
	k.file = file
	return k.waitForVote(ctx, i)
}

var votes = regexp.MustCompile(`(?m)^(\d+) .* yes +normal `)

func (k *keyedCluster) waitForVote(ctx context.Context, i int) error {
	return waitUntil(ctx, catchUpTimeout, func() (string, error) {
		list, err := k.member(ctx, "list")
		for _, line := range votes.FindAllStringSubmatch(list, -1) {
			if line[1] == strconv.Itoa(i) {
				return "", nil
			}
		}
		return fmt.Sprintf("replica %d does not vote: %s %v", i, list, err), nil
	})
}

func (k *keyedCluster) add(ctx context.Context) error {
	i := len(k.procs)
	key, addr, err := k.newHost(ctx, i, "")
	if err == nil {
		_, err = k.member(ctx, "add", addr, key)
	}
	if err != nil {
		return err
	}
	return k.join(ctx, i, k.data())
}

func (k *keyedCluster) remove(ctx context.Context, i int) error {
	if _, err := k.member(ctx, "remove", strconv.Itoa(i)); err != nil {
		return err
	}
	return k.procs[i].Wait(ctx, catchUpTimeout) // A removed replica stops by itself.
}

func (k *keyedCluster) replace(ctx context.Context, i int) error {
	old := k.procs[i]
	key, addr, err := k.newHost(ctx, i, "-new")
	if err == nil {
		_, err = k.member(ctx, "replace", strconv.Itoa(i), addr, key)
	}
	if err != nil {
		return err
	}
	_ = old.Wait(ctx, catchUpTimeout) // A replaced replica stops by itself, with an error.
	return k.join(ctx, i, k.data()+"-new")
}

func (k *keyedCluster) rotate(ctx context.Context, i int) error {
	file := k.procs[i].key
	if _, err := k.output(ctx, "server", "key", file+".next"); err != nil {
		return err
	}
	if _, err := k.member(ctx, "key", strconv.Itoa(i)); err != nil {
		return err
	}
	if err := os.Rename(file+".next", file); err != nil {
		return err
	}
	text, err := k.member(ctx, "list", "--file")
	if err != nil {
		return err
	}
	k.file = filepath.Join(k.dir, fmt.Sprintf("rotated-%d.yaml", i))
	return os.WriteFile(k.file, []byte(text), 0o644)
}

func (k *keyedCluster) end() {
	running := slices.DeleteFunc(k.procs, func(p *keyed) bool { return p == nil || p.Process == nil })
	for _, p := range running {
		_ = p.Signal(syscall.SIGKILL)
	}
	for _, p := range running {
		<-p.Done
	}
	if !k.o.keep {
		_ = os.RemoveAll(k.data() + "-new")
	}
}
