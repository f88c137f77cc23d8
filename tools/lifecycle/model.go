//go:build linux

package main

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
)

// A model describes what the cluster must look like between two steps. It is derived from the seed alone, so hosts and
// keys are just numbers here; a run maps them to addresses and real keys.
//
// Configuration files are numbered too: file n describes the cluster after step n.
type model struct {
	members  []member         // members holds the replicas by index.
	admins   []int            // admins holds the administrators' keys. The last one runs the commands.
	grants   map[string]grant // grants holds the clients' rights by name.
	settings map[string]int   // settings holds the agreed values that the plan varies.
	shutOut  int              // shutOut is the key that most recently lost its rights, or 0.

	// If partners is not empty, those keys are administrators too, and a change needs several approvals.
	partners  []int
	approvals int

	// orgs maps the partners that joined as organisations to their replicas' indexes, or to -1 once those are gone.
	orgs map[int]int

	machine     string // machine is the application: "log", "kv", or "till", which has a server of its own.
	corrections int    // corrections counts the times that this server was replaced with one that pays more.

	released bool // released is true while the replicas run the programs of the latest release.
	fromZero bool // fromZero is true if that release founded the cluster with rules_version 0, and not with its newest.
	raised   bool // raised is true if rules_version is the newest one, and no longer the one that the release founded.
	halfway  bool // halfway is true while rules_version is 1, on the way from 0 to the newest.
	saved    bool // saved is true once a change of epoch has made the replicas save their history.
	recorded bool // recorded is true if a change since the last seal or restore has made the cluster record addresses.

	// firstFile is the oldest file from which a newcomer can reach the current epoch. Two things make older files
	// useless: a seal or a restore, which begins a new chain of proofs, and a renumbering, which changes every address.
	firstFile int
}

// A member is a replica on its host. The zero value marks an index whose replica was removed.
type member struct {
	host, key int
	firstFile int  // firstFile is the oldest file that is compatible with the replica's data directory.
	file      int  // file is the file that the replica starts with.
	oldDisk   bool // oldDisk is true if the host has an earlier copy of the data directory.
}

func (m member) present() bool { return m.host != 0 }

// sameEntry reports whether two members have the same entry in a configuration file.
func (m member) sameEntry(other member) bool {
	return m.present() && m.host == other.host && m.key == other.key
}

// A grant holds the rights of a client. A revoked grant keeps only its number of IDs.
type grant struct {
	key    int
	rights string
	ids    int
}

func (m *model) clone() *model {
	c := *m
	c.members = slices.Clone(m.members)
	c.admins = slices.Clone(m.admins)
	c.grants = maps.Clone(m.grants)
	c.settings = maps.Clone(m.settings)
	c.partners = slices.Clone(m.partners)
	c.orgs = maps.Clone(m.orgs)
	return &c
}

// member returns the member with index i, or the zero member if there is none.
func (m *model) member(i int) member {
	if i < 0 || i >= len(m.members) {
		return member{}
	}
	return m.members[i]
}

// indexes returns the indexes of all members but the given ones.
func (m *model) indexes(except ...int) (all []int) {
	for i, r := range m.members {
		if r.present() && !slices.Contains(except, i) {
			all = append(all, i)
		}
	}
	return all
}

func (m *model) size() int   { return len(m.indexes()) }
func (m *model) f() int      { return (m.size() - 1) / 3 }
func (m *model) quorum() int { return quorumOf(m.size()) }
func (m *model) admin() int  { return m.admins[len(m.admins)-1] }

// defaultInterval is the ckpt_interval of a cluster that sets none.
const defaultInterval = 128

func (m *model) interval() int { return cmp.Or(m.settings["ckpt_interval"], defaultInterval) }

// The first server of the application "till" pays firstPayment, and each corrected one pays paymentRise more. Any
// numbers would do, as long as the result of a payment shows which server has executed it.
const (
	firstPayment = 90
	paymentRise  = 9
)

// tillPayment returns the result that the current server of "till" gives to the operation "pay".
func (m *model) tillPayment() string { return strconv.Itoa(firstPayment + paymentRise*m.corrections) }

func quorumOf(n int) int { return (n+(n-1)/3)/2 + 1 }
