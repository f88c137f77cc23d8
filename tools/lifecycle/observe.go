//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	pollInterval = 250 * time.Millisecond
	queryTimeout = 10 * time.Second // A query that takes longer than this is repeated.
)

// An observation holds the answers of one replica. The test asks replicas directly, over
// HTTPS, so that it sees each of them and does not rely on the client that it tests.
type observation struct {
	index         int
	status        cluster.Status
	configuration struct {
		Present epoch
		Next    *epoch
	}
	grants struct {
		Grants []struct {
			Name, Key string
			Rights    []string
			ClientIDs int `json:"client_ids"`
		}
	}
}

type epoch struct {
	Epoch        int
	Values       []struct{ Name, Value string }
	Members      []int
	RulesVersion int `json:"rules_version"`
	AppVersion   int `json:"app_version"`
	AdminQuorum  int `json:"admin_quorum"`
}

// get sends a GET request to a replica, authenticated with the given key, and decodes the response into answer.
func (r *run) get(ctx context.Context, replica member, key int, path string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return r.cluster.Call(ctx, r.callerOf(replica, key), path, nil, answer)
}

func (r *run) callerOf(replica member, key int) cluster.Caller {
	return cluster.Caller{Endpoint: r.endpoint(replica.host), ReplicaKey: r.keys[replica.key], KeyFile: r.keyFiles[key]}
}

// observe queries replica i of a model. It asks for the status first, so the other answers are at least as recent.
func (r *run) observe(ctx context.Context, m *model, i int) (*observation, error) {
	o := &observation{index: i}
	err := r.get(ctx, m.members[i], m.admin(), "/v1/status", &o.status)
	if err == nil {
		err = r.get(ctx, m.members[i], m.admin(), "/v1/configuration", &o.configuration)
	}
	if err == nil {
		err = r.get(ctx, m.members[i], m.admin(), "/v1/grants", &o.grants)
	}
	if err != nil {
		return nil, fmt.Errorf("replica %d on host-%d does not answer: %w", i, m.members[i].host, err)
	}
	return o, nil
}

// await polls the running replicas of a model until they all answer and the function missing returns "".
func (r *run) await(ctx context.Context, m *model,
	missing func([]*observation) string) (all []*observation, err error) {
	err = cluster.Poll(ctx, pollInterval, r.patience, func() (string, error) {
		if err := r.checkLogs(); err != nil {
			return "", err
		}
		all = nil
		for _, i := range r.running(m) {
			o, err := r.observe(ctx, m, i)
			if err != nil {
				return err.Error(), nil
			}
			all = append(all, o)
		}
		return missing(all), nil
	})
	return all, err
}

// unsettled returns "" if all replicas vote in the same epoch and have executed the given batch, and otherwise
// describes what is missing. Up to f replicas may have asked for a new view on their own, because the protocol lets
// them wait for the others to follow.
func unsettled(all []*observation, f, executed int) string {
	ahead := 0
	for _, o := range all {
		present := &o.configuration.Present
		changing := o.status.State == cluster.Changing
		if changing {
			ahead++
		}
		switch {
		case changing && ahead > f, !changing && o.status.State != cluster.Normal:
			return fmt.Sprintf("replica %d has the status %s: %s", o.index, o.status.State, o.status.Reason)
		case o.configuration.Next != nil:
			return fmt.Sprintf("replica %d has not begun epoch %d", o.index, o.configuration.Next.Epoch)
		case o.status.Epoch != present.Epoch || present.Epoch != all[0].status.Epoch:
			return fmt.Sprintf("replica %d is in epoch %d, and replica %d in epoch %d",
				o.index, present.Epoch, all[0].index, all[0].status.Epoch)
		case !slices.Contains(present.Members, o.index):
			return fmt.Sprintf("replica %d has no vote", o.index)
		case o.status.LastExecuted < executed:
			return fmt.Sprintf("replica %d has executed batch %d, but not batch %d", o.index, o.status.LastExecuted, executed)
		}
	}
	return ""
}

// settle waits until every running replica has a vote, has caught up with the others, and has filled its history.
func (r *run) settle(ctx context.Context, m *model) ([]*observation, error) {
	executed := -1
	return r.await(ctx, m, func(all []*observation) string {
		if executed < 0 {
			for _, o := range all {
				executed = max(executed, o.status.LastExecuted)
			}
		}
		var statuses []*cluster.Status
		for _, o := range all {
			statuses = append(statuses, &o.status)
		}
		return cmp.Or(unsettled(all, m.f(), executed), cluster.Refilling(statuses))
	})
}

// checkCluster waits until the cluster has settled, and compares every running replica with the model.
func (r *run) checkCluster(ctx context.Context, m *model) error {
	all, err := r.settle(ctx, m)
	if err != nil {
		return err
	}
	for _, o := range all {
		r.newest = max(r.newest, o.status.MaxRulesVersion)
		if err := checkReplica(o, m.indexes(), r.facts(m)); err != nil {
			return err
		}
		if m.shutOut != 0 && r.get(ctx, m.members[o.index], m.shutOut, "/v1/grants", new(any)) == nil {
			return fmt.Errorf("replica %d accepts %s, which has lost its rights", o.index, r.keyFiles[m.shutOut])
		}
	}
	return nil
}

func checkReplica(o *observation, voters []int, want facts) error {
	if got := o.configuration.Present.Members; !slices.Equal(got, voters) {
		return fmt.Errorf("replica %d says that the voters are %v, want %v", o.index, got, voters)
	}
	if diff := differences(o.facts(), want); diff != "" {
		return fmt.Errorf("replica %d says that %s", o.index, diff)
	}
	return nil
}
