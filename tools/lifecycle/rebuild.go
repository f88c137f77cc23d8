//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// rebuildHosts takes a new cluster through the loss of a quorum of its hosts. Their operators rebuild them from what
// they were told to keep, which is the key and the founding file, and start them while the last replica is down. They
// must not found the cluster again. The real hosts then come back, so that the plan can begin.
func (r *run) rebuildHosts(ctx context.Context, m *model) error {
	if err := r.stop(ctx, m, false, m.indexes()...); err != nil {
		return err
	}

	rebuilt := m.indexes()[1:]
	for _, i := range rebuilt {
		if err := r.rebuildHost(m, i); err != nil {
			return err
		}
	}
	if err := r.checkNothingIsFounded(ctx, m, rebuilt); err != nil {
		return fmt.Errorf("with hosts that were rebuilt from the founding file: %w", err)
	}
	r.observed["hosts rebuilt from the founding file"] += len(rebuilt)

	for _, i := range rebuilt {
		host := r.onHost(m.members[i].host)
		if err := os.RemoveAll(host); err != nil {
			return err
		}
		if err := os.Rename(host+".real", host); err != nil {
			return err
		}
	}
	if err := r.start(m, m.indexes()...); err != nil {
		return err
	}
	return r.checkCluster(ctx, m)
}

// rebuildHost sets the host of replica i aside, and creates one that has only the key and the founding file.
func (r *run) rebuildHost(m *model, i int) error {
	host := m.members[i].host
	aside := r.onHost(host) + ".real"
	if err := os.Rename(r.onHost(host), aside); err != nil {
		return err
	}
	if err := copyFile(filepath.Join(aside, keyName(i)), r.onHost(host, keyName(i))); err != nil {
		return err
	}

	text, err := os.ReadFile(r.file(0))
	if err != nil {
		return err
	}

	// The latest release protects a cluster only once the date in its file has passed.
	if m.released {
		text = fmt.Appendf(text, "# may be founded until: %s\n", time.Now().AddDate(0, 0, -2).Format(time.DateOnly))
	}
	return os.WriteFile(r.onHost(host, "pbft.yaml"), text, 0o600)
}

// checkNothingIsFounded runs the given replicas until each has said that it has no data. They must then neither answer
// a write nor vote, even if the founding command is repeated.
func (r *run) checkNothingIsFounded(ctx context.Context, m *model, indexes []int) error {
	var all []*cluster.Process
	for _, i := range indexes {
		p, err := r.spawnAs(m, i, fmt.Sprint("rebuilt-", i)) // It rightly complains, so its log is not checked.
		if err != nil {
			return err
		}
		defer p.Kill()
		all = append(all, p)
	}

	checkNoVotes := func() error {
		for _, i := range indexes {
			var status cluster.Status
			if r.get(ctx, m.members[i], m.admin(), "/v1/status", &status) == nil && status.State == cluster.Normal {
				return fmt.Errorf("replica %d votes in a second cluster", i)
			}
		}
		return nil
	}
	err := cluster.Poll(ctx, pollInterval, r.patience, func() (string, error) {
		for _, p := range all {
			if !strings.Contains(p.Log(), "has no data") {
				return fmt.Sprintf("%v has not said that it has no data", p), checkNoVotes()
			}
		}
		return "", nil
	})
	if err != nil {
		return err
	}

	if !m.released {
		_, err = r.execute(ctx, r.dir, r.pbft(m, r.file(0), "found", "--timeout", unattended.String())...)
		if err == nil {
			return errors.New("the cluster was founded again")
		}
	}

	write := r.pbft(m, r.file(0), "submit", "--timeout", unattended.String(), "put second history")
	_, err = r.execute(ctx, r.dir, write...)
	if err == nil {
		return errors.New("a second cluster has answered a write")
	}
	return checkNoVotes()
}
