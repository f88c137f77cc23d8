//go:build linux

package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// facts describes a cluster in a common form, so that the model, a replica's answers and a configuration file can be
// compared. A missing fact is the same as an empty one.
type facts map[string]string

// differences lists the facts that differ, or returns "" if there are none.
func differences(got, want facts) string {
	all := maps.Clone(want)
	maps.Copy(all, got)
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if got[name] != want[name] {
			lines = append(lines, fmt.Sprintf("%s is %q, want %q", name, got[name], want[name]))
		}
	}
	return strings.Join(lines, "; ")
}

func (f facts) addReplica(i int, host string, port, peerPort any, key string) {
	f[fmt.Sprint("replica ", i)] = fmt.Sprintf("%s:%v peer port %v key %s", host, port, peerPort, key)
}

func (f facts) addAdmins(keys []string) {
	f["admins"] = strings.Join(slices.Sorted(slices.Values(keys)), ",")
}

// addGrant must be called after rules_version has been set.
func (f facts) addGrant(name, key, rights string, ids int) {
	// From version 10 on, a revoked name keeps only the ids that it has used, and the model does not count those.
	if version, _ := strconv.Atoi(f["rules_version"]); version >= 10 && rights == "" {
		ids = 0
	}
	f["grant "+name] = fmt.Sprintf("key %s rights %s ids %d", key, rights, ids)
}

// names maps the numbers that a model uses for hosts and keys to the addresses and keys of a run.
type names struct {
	subnet   string         // subnet holds the first three bytes of the hosts' addresses.
	keys     map[int]string // keys holds the public keys.
	defaults facts          // defaults holds the agreed values that the cluster began with.
	oldest   int            // oldest is the rules version that the cluster has until the plan raises it.
	newest   int            // newest is the highest rules version that the programs support.
}

func (n *names) address(host int) string { return fmt.Sprintf("%s.%d", n.subnet, host) }

func (n *names) adminKeys(m *model) (keys []string) {
	for _, key := range slices.Concat(m.admins, m.partners) {
		keys = append(keys, n.keys[key])
	}
	return keys
}

// facts returns what replicas must say about a cluster that matches the model.
func (n *names) facts(m *model) facts {
	want := facts{}
	maps.Copy(want, n.defaults)
	want["replicas"] = strconv.Itoa(len(m.members))
	want["state_machine"] = m.machine
	want["rules_version"] = strconv.Itoa(n.oldest)
	want["app_version"] = "0"
	if m.halfway {
		want["rules_version"] = "1"
	}
	if m.raised {
		want["rules_version"] = strconv.Itoa(n.newest)
	}

	delete(want, "admin_quorum")
	if m.partners != nil {
		want["admin_quorum"] = strconv.Itoa(m.approvals)
		want["organisations"] = n.organisations(m)
	}
	for name, value := range m.settings {
		want[name] = strconv.Itoa(value)
	}

	for _, i := range m.indexes() {
		want.addReplica(i, n.address(m.members[i].host), cluster.Port, cluster.PeerPort, n.keys[m.members[i].key])
	}
	want.addAdmins(n.adminKeys(m))
	for name, g := range m.grants {
		want.addGrant(name, n.keys[g.key], g.rights, g.ids)
	}
	return want
}

// facts returns what a replica says about its cluster.
func (o *observation) facts() facts {
	present := &o.configuration.Present
	got := facts{"rules_version": strconv.Itoa(present.RulesVersion), "app_version": strconv.Itoa(present.AppVersion)}
	if present.AdminQuorum > 0 {
		got["admin_quorum"] = strconv.Itoa(present.AdminQuorum)
	}
	var admins []string
	nodes := map[string]string{}
	for _, v := range present.Values {
		switch {
		case v.Name == "epoch": // This is not a setting. It is the epoch that the last seal or restore began.
		case strings.HasPrefix(v.Name, "admins["):
			admins = append(admins, v.Value)
		case strings.HasPrefix(v.Name, "nodes["):
			nodes[v.Name] = v.Value
		default:
			got[v.Name] = inBytes(v.Value)
		}
	}
	got.addAdmins(admins)
	n, _ := strconv.Atoi(got["replicas"]) // An invalid number shows up as a difference.
	for i := range n {
		field := func(name string) string { return nodes[fmt.Sprintf("nodes[%d].%s", i, name)] }
		if field("host") != "" {
			got.addReplica(i, field("host"), field("port"), field("peer_port"), field("key"))
		}
	}
	for _, g := range o.grants.Grants {
		got.addGrant(g.Name, g.Key, strings.Join(g.Rights, ","), g.ClientIDs)
	}
	return got
}

// fileDifferences compares a configuration file with the facts that such a file can hold.
func fileDifferences(f cluster.Config, want facts) string {
	want = maps.Clone(want)
	maps.DeleteFunc(want, func(name, _ string) bool { return strings.HasPrefix(name, "grant ") })
	got := facts{"replicas": strconv.Itoa(len(f.Nodes())), "rules_version": "0", "app_version": "0"}
	for name, value := range want {
		if written, ok := f[name]; ok {
			got[name] = inBytes(fmt.Sprint(written))
		} else if got[name] == "" && mayOmit(name, value) {
			got[name] = value
		}
	}
	for i, node := range f.Nodes() {
		if host, ok := node["host"].(string); ok {
			peerPort := cmp.Or(node["peer_port"], any(cluster.PeerPort))
			got.addReplica(i, host, node["port"], peerPort, fmt.Sprint(node["key"]))
		}
	}
	got.addAdmins(cluster.ListOf[string](f["admins"]))
	return differences(got, want)
}

// mayOmit reports whether a fact may be missing from a file because it has its default value.
func mayOmit(name, value string) bool {
	for _, limit := range limits {
		if number, _ := strconv.Atoi(value); limit.name == name && slices.Contains(limit.values, number) {
			return false
		}
	}
	return name != "admin_quorum" && name != "organisations" && !strings.HasPrefix(name, "replica ")
}

// inBytes converts a size such as "4 KiB" to a number of bytes, and returns any other value unchanged.
func inBytes(value string) string {
	number, unit, _ := strings.Cut(value, " ")
	n, err := strconv.Atoi(number)
	power := slices.Index([]string{"KiB", "MiB", "GiB"}, unit) + 1
	if err != nil || power == 0 {
		return value
	}
	return strconv.Itoa(n << (10 * power))
}
