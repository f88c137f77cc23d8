package ui

import (
	"context"
	"sync"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/wait"
)

const (
	proposalInterval = 3 * time.Second // proposalInterval is the time between two listings of the proposals.
	maxChanges       = 100             // maxChanges is the number of lines of a proposal that are shown.
)

// A proposalsView lists the open proposals on which f+1 voters agree.
type proposalsView struct {
	Open  []proposalView `json:"open"`
	Known bool           `json:"known"` // Known is set if the last listing succeeded.
}

// A proposalView is a change, a grant or a program that is waiting for approvals.
type proposalView struct {
	ID        string    `json:"id"`
	Changes   []string  `json:"changes"`
	Approvals []string  `json:"approvals"`
	Needed    int       `json:"needed"`
	Expires   time.Time `json:"expires"`
	Program   bool      `json:"program"` // Program is set if there is a source to read before approving.
}

// A proposalList holds the result of the last listing, so that the overview never waits for one.
type proposalList struct {
	mu   sync.Mutex
	view proposalsView
}

func (l *proposalList) get() proposalsView {
	l.mu.Lock()
	defer l.mu.Unlock()
	return proposalsView{Open: append([]proposalView{}, l.view.Open...), Known: l.view.Known}
}

// watchProposals lists the proposals until ctx ends. It returns at once if clients have no keys, because such a cluster
// has no administrators.
func (s *Server) watchProposals(ctx context.Context) {
	if !s.hasKey() {
		return
	}
	wait.Every(ctx, proposalInterval, func() {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		all, err := s.client.ReviewProposals(ctx, false)
		view := proposalsView{Known: err == nil}
		for i := range all {
			if all[i].State == pbftclient.ProposalOpen {
				view.Open = append(view.Open, viewOf(&all[i]))
			}
		}
		s.proposals.mu.Lock()
		defer s.proposals.mu.Unlock()
		s.proposals.view = view
	})
}

func viewOf(r *pbftclient.Review) proposalView {
	v := proposalView{ID: r.ID.String(), Approvals: []string{}, Needed: r.Needed, Expires: r.Expires}
	v.Program = r.Program != nil
	for _, key := range r.Approvals {
		if name := r.Organisations[key]; name != "" {
			key += " (" + name + ")"
		}
		v.Approvals = append(v.Approvals, key)
	}
	for _, line := range r.Changes[:min(len(r.Changes), maxChanges)] {
		v.Changes = append(v.Changes, show([]byte(line)))
	}
	if more := len(r.Changes) - maxChanges; more > 0 {
		v.Changes = append(v.Changes, "and "+count(more, "more change", "more changes")+", which “pbft proposals” lists")
	}
	return v
}
