//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file plays the operator of a proxy who is slow to replace its configuration file.

const (
	metricsPort = proxyPort + 1

	// The proxy is restarted after every seal, and after every restartEvery steps. Its operator heeds the alert only
	// after every heedEvery steps, so that the file also gets old.
	restartEvery = 3
	heedEvery    = 5

	// chanceTime is how long the test waits for something that need not happen.
	chanceTime = 10 * time.Second
)

// A proxy is the process that serves curl.
type proxy struct {
	*cluster.Process
	warnings int  // warnings is how often the log had called the file outdated at the last check.
	excused  bool // excused is set if the file has been outdated since then.
}

func (r *run) proxyFile() string { return filepath.Join(r.dir, "proxy", "pbft.yaml") }

// giveProxyFile replaces the proxy's file in one step, since the proxy may be reading it.
func (r *run) giveProxyFile(n int) error {
	r.served.excused = true
	if err := copyFile(r.file(n), r.proxyFile()+".new"); err != nil {
		return err
	}
	return os.Rename(r.proxyFile()+".new", r.proxyFile())
}

// startProxy starts the proxy with whatever file it has, in place of any previous one.
func (r *run) startProxy(ctx context.Context, m *model) error {
	if old := r.served.Process; old != nil {
		old.Kill()
		r.processes = slices.DeleteFunc(r.processes, func(p *cluster.Process) bool { return p == old })
	}

	key := r.keyFiles[m.grants[libraryClient].key]
	args := []string{
		"-c", r.proxyFile(), "--key", key, "serve", "--listen", r.proxy(), "--listen-metrics-urls", r.proxyMetrics(""),
	}

	p, err := r.cluster.Spawn(cluster.Clients, "proxy", cluster.OpenProxy(exec.Command(r.program(m, "pbft"), args...)))
	if err != nil {
		return err
	}
	r.served.Process = p
	r.keep(ctx, "proxy", p)
	return nil
}

func (r *run) proxyMetrics(path string) string {
	return fmt.Sprintf("http://%s:%d%s", r.address(1), metricsPort, path)
}

// awaitGauge waits until one of the proxy's gauges has the given value.
func (r *run) awaitGauge(ctx context.Context, name string, value int, limit time.Duration) error {
	line := fmt.Sprintf("%s %d", name, value)
	return cluster.Poll(ctx, 5*pollInterval, limit, func() (string, error) {
		text, _ := exec.CommandContext(ctx, "curl", "-s", "-m", "5", "--noproxy", "*", r.proxyMetrics("/metrics")).Output()
		if strings.Contains(string(text), "\n"+line+"\n") {
			return "", nil
		}
		return "the proxy's metrics lack " + line, nil
	})
}

// checkProxyFile checks that the proxy raises its alert if, and only if, it should, and that it survives a restart
// unless it has.
func (r *run) checkProxyFile(ctx context.Context, s *step) error {
	alerted, err := r.checkAlert(ctx, s)
	if err != nil {
		return err
	}

	if s.seals() || s.number%restartEvery == 0 {
		if err := r.restartProxy(ctx, s, alerted); err != nil {
			return err
		}
	}
	if !alerted || s.number%heedEvery != 0 {
		return nil
	}

	r.observed["proxy's alert heeded"]++
	if err := r.giveProxyFile(s.number); err != nil {
		return err
	}
	return r.awaitGauge(ctx, outdatedGauge, 0, r.patience)
}

const outdatedGauge = "pbft_proxy_config_outdated"

// checkAlert reports whether the proxy has raised its alert. It must for a retired key, but not for a current file.
func (r *run) checkAlert(ctx context.Context, s *step) (alerted bool, err error) {
	retired, moved, err := r.compareProxyFile(s)
	if err != nil {
		return false, err
	}

	p := &r.served
	log, err := os.ReadFile(filepath.Join(r.dir, "proxy.log"))
	if err != nil {
		return false, err
	}
	warnings := strings.Count(string(log), "the configuration file is out of date")
	isOld := retired > 0 || moved > 0

	// Until a quorum has started after a seal, the proxy cannot tell whether the others have moved.
	wasInDoubt := s.seals() && strings.Contains(string(log), "too few answer to confirm it")
	if warnings > p.warnings && !isOld && !p.excused && !wasInDoubt {
		return false, errors.New("the proxy has called a current file outdated")
	}
	p.warnings = warnings
	p.excused = isOld

	switch {
	case retired > 0:
		return true, r.awaitGauge(ctx, outdatedGauge, 1, r.patience)
	case moved > 1:
		return r.awaitGauge(ctx, outdatedGauge, 1, chanceTime) == nil, nil
	}
	return false, r.awaitGauge(ctx, outdatedGauge, 0, r.patience)
}

// compareProxyFile counts the replicas in the proxy's file that have lost their keys, and the others that have moved.
func (r *run) compareProxyFile(s *step) (retired, moved int, err error) {
	own, err := cluster.ReadConfig(r.proxyFile())
	if err != nil {
		return 0, 0, err
	}

	for i, node := range own.Nodes() {
		switch now := s.after.member(i); {
		case node["key"] == nil:
		case !now.present() || node["key"] != r.keys[now.key]:
			retired++
		case node["host"] != r.address(now.host):
			moved++
		}
	}
	return retired, moved, nil
}

// restartProxy restarts the proxy with its file. Only one that has raised its alert may need a new file to come back.
func (r *run) restartProxy(ctx context.Context, s *step, alerted bool) error {
	const ready = "pbft_proxy_ready"
	if err := r.startProxy(ctx, s.after); err != nil {
		return err
	}
	if !alerted {
		r.observed["proxy restarted without an alert"]++
		return r.awaitGauge(ctx, ready, 1, r.patience)
	}
	if r.awaitGauge(ctx, ready, 1, chanceTime) == nil {
		r.observed["proxy came back after its alert"]++
		return nil
	}

	r.observed["proxy failed after its alert"]++
	if err := r.giveProxyFile(s.number); err != nil {
		return err
	}
	if err := r.startProxy(ctx, s.after); err != nil {
		return err
	}
	return r.awaitGauge(ctx, ready, 1, r.patience)
}
