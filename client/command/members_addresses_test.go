//go:build !quick

package command

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// renumber restarts the cluster with new addresses for some replicas, and gives the administrator the new file.
func (r *running) renumber(t *testing.T, indexes ...int) {
	t.Helper()
	r.Stop()

	next := *r.Config
	next.Nodes = slices.Clone(next.Nodes)
	for _, i := range indexes {
		_, port, _ := net.SplitHostPort(freeAddr(t))
		next.Nodes[i].Port, _ = strconv.Atoi(port)
		next.Nodes[i].PeerPort = next.Nodes[i].Port + peerPortOffset
	}
	r.Config = &next
	r.useFile(t, r.Config)
	r.RestartAll()
}

// useFile replaces the administrator's configuration file.
func (r *running) useFile(t *testing.T, cfg *config.Config) {
	t.Helper()
	text, err := cfg.YAML()
	if err != nil {
		t.Fatal(err)
	}
	r.edit(t, func(string) string { return string(text) })
}

func TestOneProposalRecordsAllNewAddresses(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "durability: disk\nckpt_interval: 8\nrules_version: 3")
		admins := r.fourAdmins(t)
		first := admins[0]
		first.wants(t, exitOK, "begins", "member", "set", "admin_quorum=3")
		first.wants(t, exitOK, "no new addresses", "member", "move")

		r.renumber(t, 0, 1, 2, 3)
		const stale = "recorded for replicas 0, 1, 2 and 3 are no longer in use"
		first.wants(t, exitOK, stale, "status", "--wait")
		first.wants(t, exitOK, `"kind":"stale_addresses"`, "status", "--json")
		first.wants(t, exitFailed, stale, "member", "list", "--file")
		r.wants(t, exitOK, "no longer in use", "status", "--key", r.Keys[1])
		r.wants(t, exitFailed, "no longer in use", "member", "list", "--file", "--key", r.Keys[1])
		first.wants(t, exitOK, "updated", "member", "list", "--write") // This keeps the new addresses.

		approveAll(t, first.propose(t, "member", "move"), admins[1], admins[2])
		out := r.want(t, exitOK, "status", "--wait", "--key", first.file)
		if strings.Contains(out, "address") {
			t.Errorf("the status still mentions the addresses:\n%s", out)
		}

		cfg, err := config.Parse("new.yaml", []byte(r.want(t, exitOK, "member", "list", "--file", "--key", first.file)))
		if err != nil || !slices.Equal(cfg.Nodes, r.Config.Nodes) {
			t.Errorf("got the file %+v (%v), want the nodes %v", cfg, err, r.Config.Nodes)
		}
	})
}

func TestAFileThatLacksANewAddressIsNeitherWrittenNorRecorded(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "durability: disk\nckpt_interval: 8")
		r.want(t, exitOK, "member", "set", "max_clients=20000")
		old := r.Config
		r.renumber(t, 3)

		r.useFile(t, old)
		r.wants(t, exitFailed, "no file was written", "member", "list", "--write")
		r.wants(t, exitFailed, "replica 3 at "+r.Config.Nodes[3].PeerAddr(), "member", "move")

		r.useFile(t, r.Config)
		r.wants(t, exitOK, "epoch 2 begins", "member", "move")

		r.useFile(t, old)
		r.wants(t, exitOK, "pbft.yaml has an old address for replica 3", "status", "--wait")
		r.wants(t, exitOK, "no new addresses", "member", "move", "--write")
		if cfg, err := config.Load(r.file); err != nil || cfg.Nodes[3] != r.Config.Nodes[3] {
			t.Errorf("got the file %+v (%v), want the node %v", cfg, err, r.Config.Nodes[3])
		}
	})
}

func TestAMoveNeitherStopsTheClusterNorRecordsATunnel(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		r.want(t, exitOK, "member", "set", "max_clients=20000")

		tunnelled := *r.Config
		tunnelled.Nodes = slices.Clone(tunnelled.Nodes)
		tunnelled.Nodes[2].Port = testport.Reserve(t)
		r.useFile(t, &tunnelled)
		r.wants(t, exitOK, "and the cluster have different addresses for replica 2", "status")
		r.wants(t, exitOK, "no new addresses", "member", "move")
		r.wants(t, exitOK, fmt.Sprint("port: ", r.Config.Nodes[2].Port), "member", "list", "--file")

		addr := freeAddr(t)
		r.wants(t, exitUsage, "the form INDEX=HOST:PORT", "member", "move", addr)
		r.wants(t, exitUsage, "has no replica 4", "member", "move", "4="+addr)
		r.wants(t, exitUsage, "name it only once", "member", "move", "1="+addr, "1="+addr)
		r.wants(t, exitFailed, "move one at a time", "member", "move", "0="+freeAddr(t), "1="+addr)

		r.StopReplica(1)
		r.wants(t, exitOK, "leave no copy behind", "member", "move", "1="+addr)
		if got := r.shared(t).Nodes[1]; got.Addr() != addr || got.Key != r.Config.Nodes[1].Key {
			t.Errorf("replica 1 has the entry %v, want its old key at %s", got, addr)
		}
	})
}
