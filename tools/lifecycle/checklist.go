//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
)

// This file holds the edits that operators make in the pbft.yaml of their own hosts.

// A chore is one change to the file on a replica's host.
type chore string

const (
	addExisting chore = "cluster_state: existing"
	listWrite   chore = "member list --write"
	tuneHost    chore = "local settings"
)

// localSettings holds the local settings that the checklist names, with values that differ from those of the first
// file.
var localSettings = []string{"view_change_timeout: 2", "history_keep: all", "primary_term: 30"}

// An edit has every operator do the same chores, and restart. The edited files stay in use until the plan next gives
// their hosts a file.
type edit struct {
	chores []chore
	kill   bool // kill is true if all replicas are killed at once, instead of being restarted in turn.

	// The operators in outdated first fetch the current file, because the commands cannot work with theirs.
	outdated []int
	file     int
}

func (e *edit) String() string {
	how := "a rolling restart"
	if e.kill {
		how = "a kill of all"
	}
	return fmt.Sprintf("edit %q and %s", e.chores, how)
}

// An opening holds the edits that come before the steps of a seed. Either may be nil.
type opening struct {
	unused *edit // unused comes before the first batch.
	young  *edit // young comes after the first grants, which with the default interval precede the first checkpoint.
}

func (o opening) String() (text string) {
	if o.unused != nil {
		text += fmt.Sprintf("   0. before the first batch, %v\n", o.unused)
	}
	if o.young != nil {
		text += fmt.Sprintf("   0. after the first grants, %v\n", o.young)
	}
	return text
}

// planOpening gives both edits to the seeds that keep the default interval, and the first to half of the others.
func planOpening(seed uint64) (o opening) {
	random := rand.New(rand.NewPCG(seed, openingStream))
	if keepsInterval(seed) || random.IntN(2) == 0 {
		o.unused = drawEdit(random)
	}
	if keepsInterval(seed) {
		o.young = drawEdit(random)
	}
	return o
}

func drawEdit(random *rand.Rand) *edit {
	choices := [][]chore{
		{addExisting},
		{listWrite},
		{tuneHost},
		{tuneHost, addExisting},
	}
	return &edit{chores: choices[random.IntN(len(choices))], kill: random.IntN(3) == 0}
}

// chooseEdit ends one step in four with an edit. The check of a rolling restart needs all replicas to be up.
func (p *planner) chooseEdit(s *step) {
	if p.edits.IntN(4) != 0 || s.linger {
		return
	}

	s.edit = drawEdit(p.edits)
	s.edit.file = s.number
	for _, i := range s.after.indexes() {
		r := s.after.members[i]
		if r.file < s.after.firstFile || !p.history[r.file].member(i).sameEntry(r) {
			s.edit.outdated = append(s.edit.outdated, i)
		}
	}
}

// applyEdit carries out an edit, unless it is nil, and checks the cluster afterwards.
func (r *run) applyEdit(ctx context.Context, m *model, e *edit) error {
	if e == nil {
		return nil
	}

	r.logf("--- %v", e)
	if err := r.noteAge(ctx, m); err != nil {
		return err
	}

	for _, i := range m.indexes() {
		if err := r.editHost(ctx, m, e, i); err != nil {
			return fmt.Errorf("%v, at replica %d: %w", e, i, err)
		}
	}
	if e.kill {
		if err := r.restartAsIs(ctx, m, true, m.indexes()...); err != nil {
			return err
		}
	}

	_, err := r.settle(ctx, m)
	return err
}

// noteAge counts the edits that meet a cluster before its first batch or its first checkpoint.
func (r *run) noteAge(ctx context.Context, m *model) error {
	all, err := r.settle(ctx, m)
	if err != nil {
		return err
	}

	switch status := all[0].status; {
	case status.LastExecuted == 0:
		r.observed["edits before the first batch"]++
	case status.LowWatermark == 0:
		r.observed["edits before the first checkpoint"]++
	}
	return nil
}

// editHost takes the turn of one operator.
func (r *run) editHost(ctx context.Context, m *model, e *edit, i int) error {
	if slices.Contains(e.outdated, i) {
		if err := copyFile(r.file(e.file), r.hostFile(m, i)); err != nil {
			return err
		}
	}
	for _, c := range e.chores {
		if err := r.doChore(ctx, m, i, c); err != nil {
			return err
		}
	}
	if e.kill {
		return nil
	}

	if err := r.awaitLinks(ctx, m, i); err != nil {
		return err
	}
	if err := r.restartAsIs(ctx, m, false, i); err != nil {
		return err
	}
	return r.awaitLinks(ctx, m, i)
}

func (r *run) doChore(ctx context.Context, m *model, i int, c chore) error {
	file := r.hostFile(m, i)
	if c == listWrite {
		host := r.onHost(m.members[i].host)
		if _, err := r.insistIn(ctx, host, r.program(m, "pbft"), "member", "list", "--write"); err != nil {
			return err
		}
		return r.checkFile(file, m, false)
	}

	r.hasTerms = r.hasTerms || c == tuneHost
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return os.WriteFile(file, editText(text, c), 0o600)
}

// editText does a chore in an editor, which unlike cluster.Config leaves the comments as they are.
func editText(text []byte, c chore) []byte {
	settings := []string{string(c)}
	if c == tuneHost {
		settings = localSettings
	}

	for _, line := range settings {
		name, _, _ := strings.Cut(line, ":")
		text = regexp.MustCompile(`(?m)^`+name+`:.*\n`).ReplaceAll(text, nil)
		text = fmt.Appendln(text, line)
	}
	return text
}
