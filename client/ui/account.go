package ui

import (
	"cmp"
	"strings"
	"time"

	"github.com/pbft-go/pbft/client/internal/health"
)

// An account is what the page says about the last completed view change. Restarts empty the replicas' traces, and a
// faulty replica can alter its own, so the account takes in reports only for a moment, and then stays as it is.
type account struct {
	*change           // change is nil before the first view change. It has been drawn, and is never modified.
	until   time.Time // until is when the account closes, or zero if it has closed.
}

// updateAccount opens an account for a later view change, or adds to the open one.
func (j *journal) updateAccount(s *snapshot) {
	a := &j.account
	switch c := findChange(s, false); {
	case c.draw() == nil:
	case a.change == nil || cmp.Or(cmp.Compare(c.epoch, a.epoch), cmp.Compare(c.newView, a.newView)) > 0:
		j.closeAccount()
		*a = account{change: c, until: s.at.Add(lateAfter * time.Microsecond)}
	case !a.until.IsZero() && c.Title == a.Title && c.silent()&^a.silent() == 0 && len(c.Marks) >= len(a.Marks):
		a.change = c
	}
	if !s.at.Before(a.until) {
		j.closeAccount()
	}
}

// closeAccount adds the reasons for the view change to its entry in the journal.
func (j *journal) closeAccount() {
	a := &j.account
	for i := range j.entries {
		e := &j.entries[i]
		if !a.until.IsZero() && e.began == (health.Position{Epoch: a.epoch, View: a.newView, Primary: a.newPrimary}) {
			e.Text = strings.TrimSpace(e.Text+" "+a.reasons(false)) + a.carried.summary()
		}
	}
	a.until = time.Time{}
}

// viewChange returns the diagram of the view change that is in progress, or else of the last one, or nil.
func (w *watcher) viewChange() *diagram {
	d := findChange(w.snapshot(), true).draw()
	w.mu.Lock()
	defer w.mu.Unlock()
	if c := w.journal.account.change; d == nil && c != nil {
		return &c.diagram
	}
	return d
}
