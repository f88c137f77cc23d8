package membership

import (
	"fmt"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// Lifetime is how long a replica's word that an epoch is current counts towards a confirmation. Without a limit, a
// correct replica that has since been cut off would help retired keys to complete a quorum.
const Lifetime = 5 * time.Second

// IsRecent reports whether t is less than Lifetime ago. It consults both clocks, because the monotonic one may stand
// still while the machine sleeps.
func IsRecent(t time.Time) bool {
	return time.Since(t) < Lifetime && time.Since(t.Round(0)) < Lifetime
}

// Voters returns the voters of the current epoch, whose answers are the only ones that count.
func (c *Cluster) Voters() quorum.Voters { return quorum.NewVoters(c.anchor.Voters...) }

// where returns the current voters whose last report satisfies holds.
func (s *search) where(holds func(*report) bool) quorum.Set {
	return s.cluster.Voters().Where(func(i int) bool { return s.current[i].heard && holds(&s.current[i].last) })
}

// count returns the number of current voters whose last report satisfies holds.
func (s *search) count(holds func(*report) bool) int { return s.where(holds).Len() }

// answered reports whether r is an answer from a replica of this cluster.
func (c *Cluster) answered(r *report) bool {
	return r.present != nil && (c.unnamed || r.id == c.anchor.Cluster)
}

// agreed returns the cluster, updated with what enough voters report without a proof: f+1 for the cluster id,
// and a quorum for the members.
func (s *search) agreed() *Cluster {
	c := s.cluster
	for _, i := range c.anchor.Voters {
		cl := s.current[i].last.present
		if cl == nil {
			continue
		}
		// The id has no influence on whom to trust, so one correct voter is enough to establish it.
		sameID := func(r *report) bool { return r.present != nil && r.present.id == cl.id }
		if c.unnamed && c.Voters().Vouch(s.where(sameID)) {
			c = c.Named(cl.id)
		}

		agreeing := s.agreeingWith(cl)
		if len(agreeing) < c.anchor.Quorum || c.unnamed || cl.id != c.anchor.Cluster {
			continue
		}

		next := c
		if c.isNews(cl) {
			next = c.believe(cl)
		}
		if next.lacksAddresses(cl) {
			next = next.locate(c.commonAddresses(cl, agreeing))
		}
		return next
	}
	return c
}

// agreeingWith returns the claims that say the same as cl, by the index of their voter.
func (s *search) agreeingWith(cl *claim) map[int]*claim {
	agreeing := make(map[int]*claim)
	for i := range s.where(func(r *report) bool { return r.present != nil && r.present.digest == cl.digest }).All() {
		agreeing[i] = s.current[i].last.present
	}
	return agreeing
}

// isNews reports whether a claim would add to what the party knows.
func (c *Cluster) isNews(cl *claim) bool {
	switch {
	case !c.established(), cl.epoch > c.Epoch():
		return true
	case cl.epoch == c.Epoch() && c.settings == nil && !c.vouched:
		return !cl.sameMembers(c.anchor) // Proofs before the first change name no keys, so the file may be wrong.
	}
	return false
}

// established reports whether the epoch and its voters were learned from the cluster itself. A configuration
// file only approximates them.
func (c *Cluster) established() bool { return c.vouched || len(c.chain) > 0 }

// confirms reports whether a replica agrees with the party's keys and voters, and knows no later epoch.
func (c *Cluster) confirms(r *report) bool {
	return c.established() && r.present != nil && r.present.epoch <= c.Epoch() && r.present.sameMembers(c.anchor)
}

// verdict returns nil if a quorum of the voters confirms the epoch, and otherwise explains why not.
func (s *search) verdict() error {
	c := s.cluster
	needed := c.anchor.Quorum
	voters := len(c.anchor.Voters)
	confirming := s.count(func(r *report) bool { return c.confirms(r) && IsRecent(r.at) })
	if confirming >= needed {
		return nil
	}
	if err := s.outdated(); err != nil {
		return err
	}
	// A refusal counts only if it comes from a quorum, because some replicas may not have executed the key's grant yet.
	if denying := s.where((*report).denied); c.Voters().Decide(denying) {
		var reasons quorum.Tally[string]
		for i := range denying.All() {
			reasons.Add(i, Describe(s.current[i].last.err))
		}
		return fmt.Errorf("%w: %s", ErrDenied, quorum.Explain(&reasons, c.Voters()))
	}
	var b strings.Builder
	// A revoked client gets no proofs, so it cannot verify the replicas' new keys. Anybody could have sent such refusals,
	// so they complete a quorum only before the first contact, and only if a correct voter has refused too.
	if c.Voters().Decide(s.where(func(r *report) bool { return r.denied() || r.strangerDenied })) {
		b.WriteString("; some of those who refuse this key have keys that the configuration does not name: " +
			"unless it was revoked, check the addresses, and get a current file")
		if !c.established() && c.Voters().Vouch(s.where((*report).denied)) {
			return fmt.Errorf("%w%s", ErrDenied, &b)
		}
	}

	var objections quorum.Reasons
	for _, i := range c.anchor.Voters {
		if why := s.objection(s.current[i]); why != "" {
			objections.Add(i, strings.Join(s.current[i].Addrs, " or "), why)
		}
	}
	for _, line := range objections.Lines() {
		b.WriteString("; " + line)
	}

	if answering := s.count(c.answered); answering < needed {
		// needed may be smaller than the cluster's quorum (see epochproof.NewAnchor), which is the figure that users know.
		return fmt.Errorf("%w: %d of %d voters answer, and a quorum is %d%s",
			ErrUnconfirmed, answering, voters, c.Voters().Quorum(), &b)
	}
	return fmt.Errorf("%w: fewer than %d of the %d voters agree on the members%s", ErrUnconfirmed, needed, voters, &b)
}

// objection returns why a source does not confirm the epoch, or "" if it has no objection.
func (s *search) objection(src *source) string {
	c := s.cluster
	r := &src.last
	switch {
	case !src.heard:
		return "it has not answered"
	case len(src.Addrs) == 0:
		return "the cluster has recorded no address for it"
	case r.err != nil:
		return Describe(r.err)
	case !c.unnamed && r.id != c.anchor.Cluster:
		return fmt.Sprintf("it belongs to cluster %s, not %s", r.id, c.anchor.Cluster)
	case !r.present.sameMembers(c.Named(r.id).anchor):
		return fmt.Sprintf("it is in epoch %d, with other members", r.present.epoch)
	case c.established() && r.present.epoch > c.Epoch():
		return fmt.Sprintf("it claims to be in epoch %d, but sends no proof", r.present.epoch)
	case !IsRecent(r.at):
		return "it has stopped answering"
	}
	return ""
}
