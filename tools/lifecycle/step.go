//go:build linux

package main

import (
	"fmt"
	"strings"
)

// A step is one operation of the manual, with every decision about how it is carried out.
type step struct {
	number        int // number counts from 1.
	kind          *kind
	before, after *model
	filed         *model // filed is the model described by the file that the commands use.

	target int      // target is the index of the replica that the operation is about, or -1.
	client string   // client is the name in a grant or a revocation.
	values []string // values holds the NAME=VALUE arguments of "member set", or the edits of a seal.
	lost   []int    // lost holds the replicas that lose their disks before a seal.
	byKey  bool     // byKey is true if "member key" replaces a lost key, and false if "member replace" does.

	// These fields describe the circumstances of the operation.
	down   []int    // down holds the replicas that are stopped throughout the operation.
	linger bool     // linger is true if they stay down until the next step.
	file   int      // file is the file that the commands use.
	write  bool     // write is true if "pbft member" updates that file in place.
	slow   slowness // slow says how the administrator's command is delayed.
	load   loadMode

	// These fields describe the checks that follow the operation.
	restart   []int // restart holds the replicas that are restarted together.
	kill      bool  // kill is true if this step stops replicas with SIGKILL instead of SIGTERM.
	copyDisk  int   // copyDisk is the replica whose disk is copied during the restart, or -1.
	checkFile int   // checkFile is the file that the checks use.
	edit      *edit // edit is what the operators then change in their files, or nil.
}

type slowness string

const (
	paused   slowness = "paused replicas" // All replicas are suspended while the command starts.
	tunneled slowness = "slow tunnels"    // The command reaches the replicas through tunnels that open late.
)

type loadMode string

const (
	idle   loadMode = "idle cluster"     // No request is sent until the backup has been taken.
	asleep loadMode = "suspended client" // The application misses the whole operation.
)

// movedSinceFile returns the replicas that have moved, together with their disks, since the file that the commands use
// was written. It leaves out any replica that this step moves again.
func (s *step) movedSinceFile() (moved []int) {
	for _, i := range s.before.indexes() {
		was := s.filed.member(i)
		is := s.before.members[i]
		if was.present() && was.firstFile == is.firstFile && was.host != is.host && s.after.member(i).host == is.host {
			moved = append(moved, i)
		}
	}
	return moved
}

func (s *step) seals() bool { return strings.HasPrefix(s.kind.name, "seal") }

// rollsBack reports whether the step is a recovery that may lose writes. The latest release knows no rollbacks.
func (s *step) rollsBack() bool {
	return !s.after.released && (strings.HasPrefix(s.kind.name, "restore") || strings.HasPrefix(s.kind.name, "seal-"))
}

// hasty reports whether the step is a seal for which the replicas stop directly after a write has been answered.
func (s *step) hasty() bool { return s.kind.name == "seal" && (s.kill || s.number%2 == 0) }

// fetches reports whether the replicas that lose their disks fetch the state before the seal, and so need no copy.
func (s *step) fetches() bool { return s.kind.name == "seal-lost-disks" && s.number%2 == 0 }

// staleVotes reports whether the step is a seal in which one host finishes with the votes of an abandoned attempt.
func (s *step) staleVotes() bool { return s.kind.name == "seal" && !s.hasty() }

// altersCopy reports whether a survivor lends a copy with an altered entry, while another one has the true entry.
func (s *step) altersCopy() bool {
	return s.kind.name == "seal-lost-disks" && !s.fetches() && s.before.saved
}

// renumbersByProposal reports whether several administrators have to approve the record of the step's new addresses.
func (s *step) renumbersByProposal() bool {
	return s.kind.name == "renumber" && s.before.recorded && s.before.partners != nil
}

// blackout reports whether the restart kills all replicas at once, under load and directly after a write.
func (s *step) blackout() bool { return s.kill && len(s.restart) == s.after.size() && s.load != idle }

// rekeys reports whether the step changes a key with "pbft member rekey". The commands that it prints are run as they
// are, so a step with other flags or delays handles the key files itself.
func (s *step) rekeys() bool {
	return s.kind.name == "rotate" && s.slow == "" && !s.write
}

// circumstances returns the names of everything that makes the step harder, for the statistics.
func (s *step) circumstances() (names []string) {
	add := func(applies bool, name string) {
		if applies {
			names = append(names, name)
		}
	}
	staleHost := false
	newerHost := false
	for _, i := range s.after.indexes() {
		staleHost = staleHost || s.after.members[i].file < s.number-1
	}
	for _, i := range s.down {
		newerHost = newerHost || s.after.members[i].file == s.number
	}
	add(s.before.f() < s.after.f(), "f rises")
	add(s.before.f() > s.after.f(), "f falls")
	add(len(s.down) > 0, "replicas down")
	add(s.linger, "long outage")
	add(s.file < s.number-1, "stale client file")
	add(staleHost, "stale replica file")
	add(newerHost, "newer replica file")
	add(s.before.partners != nil && s.kind.command != "", "several administrators")
	add(s.hasty() && s.kill, "seal after a write and SIGKILL")
	add(s.hasty() && !s.kill, "seal after a write and SIGTERM")
	add(s.seals() && s.load != idle, "writes waiting for a seal")
	add(s.staleVotes(), "stale votes")
	add(s.altersCopy(), "altered copy")
	add(s.renumbersByProposal(), "renumbering by proposal")
	add(s.blackout(), "all killed after a write")
	add(s.rekeys(), "member rekey")
	add(s.kind.name == "raise" && s.before.fromZero, "raise from version 0")
	add(s.edit != nil && s.edit.kill, "edit and kill of all")
	add(s.edit != nil && !s.edit.kill, "edit and rolling restart")
	add(s.write, "--write")
	add(s.slow != "", string(s.slow))
	add(s.load != "", string(s.load))
	add(len(s.restart) > 0 && s.kill, "SIGKILL")
	add(len(s.restart) > 0 && !s.kill, "SIGTERM")
	return names
}

func (s *step) String() string {
	what := s.kind.name
	if s.target >= 0 {
		what += fmt.Sprint(" ", s.target)
	}
	if s.lost != nil {
		what += fmt.Sprint(" ", s.lost)
	}
	parts := []string{
		strings.Join(strings.Fields(what+" "+s.client+" "+strings.Join(s.values, " ")), " "), fmt.Sprint("file ", s.file),
	}
	add := func(applies bool, format string, args ...any) {
		if applies {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	add(s.before.released, "on the release")
	add(s.before.partners != nil && s.kind.command != "", "as a proposal")
	add(s.hasty(), "directly after a write")
	add(s.staleVotes(), "beside stale votes")
	add(s.altersCopy(), "from an altered copy")
	add(s.renumbersByProposal(), "recorded by one proposal")
	add(s.rekeys(), "by member rekey")
	add(s.before.fromZero && !s.before.raised, "under version 0")
	add(s.fetches(), "fetching the state")
	add(s.byKey, "by member key")
	add(s.write, "--write")
	add(s.slow != "", "%s", s.slow)
	add(s.load != "", "%s", s.load)
	add(len(s.down) > 0 && !s.linger, "%v down", s.down)
	add(s.linger, "%v down until the next step", s.down)
	add(len(s.restart) > 0 && s.kill, "kill %v", s.restart)
	add(len(s.restart) > 0 && !s.kill, "restart %v", s.restart)
	add(s.copyDisk >= 0, "copy disk %d", s.copyDisk)
	add(s.edit != nil, "%v", s.edit)
	add(true, "check with file %d", s.checkFile)
	var hosts []string
	for _, i := range s.after.indexes() {
		hosts = append(hosts, fmt.Sprintf("%d:host-%d/file %d", i, s.after.members[i].host, s.after.members[i].file))
	}
	return fmt.Sprintf("%2d. %s (%s)", s.number, strings.Join(parts, ", "), strings.Join(hosts, ", "))
}
