//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file holds the operations and checks for a cluster whose changes need the approval of several administrators.

const (
	adminQuorum  = 3
	exitProposed = 10
)

// partnerKeys are the keys of the other organisations' administrators, which no step removes. Their numbers are higher
// than any that a plan draws.
var partnerKeys = []int{1001, 1002, 1003}

// A proposal is the entry that every replica must list for a proposed change.
type proposal struct {
	ID        string
	State     string
	Approvals []string

	approve string // approve is the command that the author was told to pass on.
}

func (r *run) makePartners(ctx context.Context, m *model) error {
	for _, key := range m.partners {
		if err := r.clientKey(ctx, m, key, "admin", ""); err != nil {
			return err
		}
	}
	return nil
}

// decidingLine returns the command line that makes a change, after which the facts in want hold. If the change needs
// several administrators, that command is the final approval. In that case, decidingLine first makes the proposal and
// gives the other approvals, and checks that nothing has changed yet.
func (r *run) decidingLine(ctx context.Context, m *model, want facts, file string, args ...string) ([]string, error) {
	if m.partners == nil {
		return r.pbft(m, file, args...), nil
	}
	turn := len(r.proposals) % len(m.partners)
	order := slices.Concat(m.partners[turn:], m.partners[:turn])
	last := order[m.approvals-2]
	p, err := r.propose(ctx, m, append([]int{m.admin()}, order[:m.approvals-2]...), file, args...)
	if err != nil {
		return nil, err
	}
	_, err = r.await(ctx, m, func(all []*observation) string {
		for _, o := range all {
			if differences(o.facts(), want) == "" {
				return fmt.Sprintf("replica %d has carried out proposal %s before its last approval", o.index, p.ID)
			}
		}
		return r.missingProposals(ctx, m, p)
	})
	p.State = "PROPOSAL_STATE_ENACTED"
	p.Approvals = append(p.Approvals, r.keys[last])
	r.proposals = append(r.proposals, p)
	flags := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg != "--write" && arg != "--force" })
	return r.asAdmin(last, file, p.approve+" "+strings.Join(flags, " ")), err
}

var proposalID = regexp.MustCompile(`proposal ([0-9a-f]{64})`)

// propose has the first key make a proposal, and the others approve it. The author also approves it explicitly,
// which must not count as a further approval. All of these commands are safe to repeat.
func (r *run) propose(ctx context.Context, m *model, keys []int, file string, args ...string) (proposal, error) {
	p := proposal{State: "PROPOSAL_STATE_OPEN"}
	_, err := r.insist(ctx, r.pbftAs(m, keys[0], file, args...)...)
	e, ok := errors.AsType[*commandError](err)
	switch {
	case err == nil:
		return p, fmt.Errorf("one administrator alone has carried out %q", args)
	case !ok || e.code != exitProposed || !proposalID.MatchString(e.stderr):
		return p, err
	}
	p.ID = proposalID.FindStringSubmatch(e.stderr)[1]
	if p.approve, err = printed(e.stderr, "approve it with"); err != nil {
		return p, err
	}
	for _, key := range keys {
		p.Approvals = append(p.Approvals, r.keys[key])
		if _, err := r.insist(ctx, r.asAdmin(key, file, p.approve)...); err != nil {
			return p, err
		}
	}
	return p, nil
}

// leaveProposalOpen proposes to revoke the Go client's rights, and leaves the proposal short of approvals for good.
func (r *run) leaveProposalOpen(ctx context.Context, m *model, file string) error {
	if m.partners == nil {
		return nil
	}
	p, err := r.propose(ctx, m, m.partners[:2], file, "revoke", libraryClient)
	r.proposals = append(r.proposals, p)
	return err
}

// checkProposals waits until every running replica lists all of the run's proposals with the expected states and
// approvals.
func (r *run) checkProposals(ctx context.Context, s *step) error {
	if len(r.proposals) == 0 {
		return nil
	}
	return cluster.Poll(ctx, pollInterval, r.patience, func() (string, error) {
		return r.missingProposals(ctx, s.after, r.proposals...), nil
	})
}

// missingProposals describes the first proposal in want that some running replica does not list. It returns "" if all
// are listed.
func (r *run) missingProposals(ctx context.Context, m *model, want ...proposal) string {
	const path = "/v1/proposals?enacted=true&spaces=true" // With spaces, it also lists the proposals with a reason.
	for _, i := range r.running(m) {
		var listed struct{ Proposals []proposal }
		if err := r.get(ctx, m.members[i], m.admin(), path, &listed); err != nil {
			return fmt.Sprintf("replica %d: %v", i, err)
		}
		for _, p := range want {
			same := func(x proposal) bool {
				return x.ID == p.ID && x.State == p.State && slices.Equal(x.Approvals, p.Approvals)
			}
			if !slices.ContainsFunc(listed.Proposals, same) {
				return fmt.Sprintf("replica %d lists %v, which lacks %v", i, listed.Proposals, p)
			}
		}
	}
	return ""
}
