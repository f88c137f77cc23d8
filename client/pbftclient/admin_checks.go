package pbftclient

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file holds the checks that keep a change from stopping the cluster. The checks depend on which replicas are
// running, so they cannot be part of the cluster's replicated rules.

// checkWithout refuses a change unless the active voters would still form a quorum without replica i. If removed is
// set, replica i ceases to be a voter, so the quorum is that of the smaller cluster.
func (m *members) checkWithout(i int, removed bool) error {
	remaining := slices.DeleteFunc(slices.Clone(m.Voters), func(k int) bool { return removed && k == i })
	voters := quorum.NewVoters(remaining...)
	up := voters.Where(func(k int) bool { return k != i && m.status[k].takesPart() })

	if n := voters.Len(); n < 4 {
		return fmt.Errorf("%d replicas would be left, and it takes 4 to tolerate a faulty one: add a replica first", n)
	}
	if !voters.Decide(up) {
		silent := voters.Where(func(k int) bool { return k != i && !up.Has(k) })
		return notYetError{fmt.Errorf("without replica %d, %d replicas take part, and a quorum needs %d: start %s first",
			i, up.Len(), voters.Quorum(), quorum.Names(silent))}
	}
	return nil
}

// checkAdmins refuses a new list of administrators that omits the caller, because there would be no evidence that
// anybody holds the listed keys. If several administrators must approve changes, it is enough that a quorum of the
// current administrators stays on the list.
func (m *members) checkAdmins(next *config.Config) error {
	if slices.Equal(next.Admins, m.Config.Admins) || slices.Contains(next.Admins, m.own) {
		return nil
	}

	staying := rules.Without(next.Admins, rules.Without(next.Admins, m.Config.Admins))
	if m.Config.AdminQuorum > 1 && rules.CountAdmins(staying) >= next.AdminQuorum {
		return nil
	}
	return fmt.Errorf("admins must include your own key %s: add the new key first, with admin_quorum=%d, and then use "+
		"it to remove yours", m.own, max(m.Config.AdminQuorum, 1))
}

// checkRoom refuses to lower max_state_bytes so far that etcd's store loses the eighth that it keeps for deletions. A
// deletion takes room until it is compacted, so such a store might never shrink again. Other applications can always
// delete.
func (m *members) checkRoom(next *config.Config) error {
	if m.Config.StateMachine != "etcd" || next.MaxStateBytes >= m.Config.MaxStateBytes {
		return nil
	}

	used, known := quorum.NewVoters(m.Voters...).Reached(func(i int) (uint64, bool) {
		usage := m.status[i].Claim.GetStateUsage()
		return usage.GetUsed(), usage != nil
	})
	switch {
	case !known:
		return notYetError{errors.New("max_state_bytes cannot be lowered until the replicas report the size of the store")}
	case used > uint64(next.MaxStateBytes/8*7):
		return &RejectedError{fmt.Sprintf("the store has %d bytes, which is more than 7/8 of a max_state_bytes of %d, so "+
			"it might refuse even deletions and keep the keys of expired leases: choose a higher limit, or delete keys "+
			"and compact first", used, next.MaxStateBytes)}
	}
	return nil
}

// checkSupport refuses a change that some voters could not execute. With force, the support of a quorum is enough.
//
// The voters need not run the same release: given the same rules_version and app_version, all releases execute a change
// identically.
func (m *members) checkSupport(next *config.Config, force bool) error {
	var lacking []string
	voters := quorum.NewVoters(m.Voters...)
	supporting := voters.Where(func(i int) bool {
		why := m.lacksSupport(i, next)
		if why != "" {
			lacking = append(lacking, fmt.Sprintf("replica %d %s", i, why))
		}
		return why == ""
	})

	list := strings.Join(lacking, "; ")
	switch {
	case len(lacking) == 0, force && voters.Decide(supporting):
		return nil
	case voters.Decide(supporting):
		return fmt.Errorf("every voter must support this change, but %s\nupgrade and start them first, or pass --force, "+
			"after which a replica without support stops working until it is upgraded", list)
	default:
		return fmt.Errorf("%d voters support this change, and even --force needs a quorum of %d: "+
			"%s\nupgrade and start them first", supporting.Len(), voters.Quorum(), list)
	}
}

// lacksSupport returns why a voter may be unable to execute a change, or "" if it can.
func (m *members) lacksSupport(i int, next *config.Config) string {
	newRules := next.RulesVersion > m.Config.RulesVersion
	newApp := next.AppVersion > m.Config.AppVersion

	switch s := m.status[i]; {
	case next.Nodes[i].Key != m.Config.Nodes[i].Key: // A faulty replica must not be able to block its own removal.
		return ""
	case (newRules || newApp) && s.Err != nil:
		return "does not answer (" + escape.Printable(s.Err.Error()) + ")"
	case newRules && s.Claim.GetMaxRulesVersion() < next.RulesVersion:
		return fmt.Sprintf("supports rules_version %d, not %d", s.Claim.GetMaxRulesVersion(), next.RulesVersion)
	case newApp && s.Claim.GetMaxAppVersion() < next.AppVersion:
		return fmt.Sprintf("supports app_version %d, not %d", s.Claim.GetMaxAppVersion(), next.AppVersion)
	}
	return ""
}

// checkRemaining refuses a change that takes a replica out of service, unless the remaining replicas form a quorum.
// That must also hold in each later epoch in which a replica leaves.
func (m *members) checkRemaining(next *config.Config) error {
	// The departures are simulated on a copy, so that each check allows for the replicas that have already left.
	later := members{Latest: new(*m.Latest), status: slices.Clone(m.status)}
	takeOut := func(i int, removed bool) error {
		err := later.checkWithout(i, removed)
		later.Voters = slices.DeleteFunc(slices.Clone(later.Voters), func(k int) bool { return removed && k == i })
		later.status[i] = ReplicaStatus{}
		return err
	}

	for i, old := range m.Config.Nodes {
		node := next.Nodes[i]
		claim := m.status[i].Claim

		// A running replica that only changes to the key that it has prepared remains in service.
		samePlace := node.Addr() == old.Addr() && node.PeerPort == old.PeerPort
		staysUp := samePlace && node.Key == claim.GetNextKey() && m.status[i].takesPart()
		if old.Removed || node == old || staysUp || m.hasArrived(i, node) {
			continue
		}
		if err := takeOut(i, node.Removed); err != nil {
			return err
		}
	}

	for _, i := range founding.Owners(next).Leavers() {
		if err := takeOut(i, true); err != nil {
			return err
		}
	}
	return nil
}

// keyWarnings warns of each running replica that a change would stop by giving it a key that it lacks. This is no
// reason to refuse the change, because a replica in the wrong hands could then keep its key for ever.
func (m *members) keyWarnings(next *config.Config) (lines []string) {
	for i, old := range m.Config.Nodes[:min(len(m.Config.Nodes), len(next.Nodes))] {
		node := next.Nodes[i]
		claim := m.status[i].Claim
		rekeyedInPlace := !node.Removed && !old.Removed && node.Key != old.Key && node.Addr() == old.Addr()
		if !rekeyedInPlace || node.Key == claim.GetNextKey() {
			continue
		}

		why := `it says that it has no next key, which "pbft member rekey" creates on its host`
		switch {
		case claim == nil:
			why = "it does not answer, so this cannot be checked"
		case claim.GetNextKeyError() != "":
			why = fmt.Sprintf("it says that it cannot read its next key: %.300q", claim.GetNextKeyError())
		case claim.GetNextKey() != "":
			why = fmt.Sprintf("it says that its next key is %.100q", claim.GetNextKey())
		}
		lines = append(lines, fmt.Sprintf("warning: replica %d will stop unless its operator gives it the new key first; %s",
			i, why))
	}
	return lines
}
