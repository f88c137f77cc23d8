package execution

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// The settings say which organisation each replica and administrator belongs to. For a client, a system entry says so.

func (e *Engine) owners() rules.Owners { return rules.OwnersOf(e.latestSettings()) }

// OrganisationOf returns the organisation of a client's name, or "" if it has none. A managed name follows its manager.
func (e *Engine) OrganisationOf(name string) (owner string) {
	return e.clients.Register().OrganisationOf(name, e.store.Mark)
}

// setOwner gives a client's name to an organisation. It does nothing if owner is empty.
func (e *Engine) setOwner(name, owner string) {
	if owner != "" {
		e.store.ForceMark(clienttable.OwnerKey(name), []byte(owner))
	}
}

func (e *Engine) mayOwn(name string) bool { return name == rules.Nobody || e.owners().Has(name) }

// withOwner completes a grant that names no organisation. The name keeps its own, or else gets that of the author.
func (e *Engine) withOwner(op request.ConfigOp, author publicKey) *request.ConfigOp {
	if op.Grant.Rights != 0 && op.Organisation == "" {
		op.Organisation = e.OrganisationOf(op.Grant.Name)
		if !e.mayOwn(op.Organisation) {
			op.Organisation = e.organisationOfAdmin(author)
		}
	}
	return &op
}

// checkNote refuses what the rules in force do not know, a note that names an unknown organisation, and a stale grant.
func (e *Engine) checkNote(op *request.ConfigOp) error {
	switch {
	case op.NotesOrRejects() && e.cfg.RulesVersion < rules.OrganisationsSince:
		return rules.NamesTooEarly.Err()
	case op.Organisation != "" && !e.mayOwn(op.Organisation):
		return rules.NoOrganisation.Err(op.Organisation)
	}
	return e.checkRevision(op)
}

// checkHolder is like clienttable.Table.CheckHolder. It also refuses a new name under which a client would pass for
// another organisation in receipts and in the log.
func (e *Engine) checkHolder(holder, g *request.Grant, reviewed *clienttable.Register) error {
	if e.cfg.RulesVersion >= rules.GuardedGrantsSince && g.Rights != 0 && e.clients.GrantOf(g.Name).IDs == 0 {
		if other := e.owners().Resembling(g.Name); other != "" && other != e.OrganisationOf(holder.Name) {
			return rules.NameOfOthers.Err(g.Name, other)
		}
	}
	return e.clients.CheckHolder(holder, g, reviewed)
}

// voidGrantsFor voids the proposed grants for organisations that leave or are renamed. A proposal's id covers the name
// of its organisation, so it cannot follow a renaming, and it must not fall to whoever takes that name next.
func (e *Engine) voidGrantsFor(leaving []string, renamed map[string]string) {
	if e.cfg.RulesVersion < rules.GuardedGrantsSince {
		return
	}

	r := e.clients.Register()
	for _, p := range r.Proposals {
		owner := p.Decoded.Organisation
		if p.State != request.ProposalOpen || p.Decoded.Grant.Name == "" || owner == "" {
			continue
		}
		if _, isRenamed := renamed[owner]; isRenamed || slices.Contains(leaving, owner) {
			p.State = request.ProposalVoid
			r.Changed = true
		}
	}
}

// settleClients completes the change that act records. It revokes the clients of the organisation that leaves, if
// any, and lets the clients of a renamed organisation follow its keys. before holds the previous settings.
//
// The clients are chosen now rather than in the proposal, because their organisation could keep granting new ones.
func (e *Engine) settleClients(before []byte, leaves string, act request.Act, n uint64, out *Output) {
	e.run.shares = nil // The organisations that pay may have changed.
	_, renamed := e.followOrganisations(before, e.latestSettings())
	if leaves == "" && len(renamed) == 0 {
		return
	}

	for _, revocation := range e.reassignClients([]string{leaves}, renamed, act, n, out) {
		e.recordAct(revocation)
	}
}

// followOrganisations lets the ids that programs see and the endings follow a change of the settings. It returns what
// rules.Reassignments does.
func (e *Engine) followOrganisations(before, after []byte) (leaving []string, renamed map[string]string) {
	versions := rules.VersionsOf(before)
	runsPrograms := rules.RunsPrograms(rules.ValuesOf(before)["state_machine"], versions.Rules)
	if runsPrograms && versions.App >= deployment.OrganisationIDsSince {
		deployment.OrganisationIDs{Store: e.store}.Follow(rules.Successors(before, after), rules.NewlyHeld(before, after))
	}

	e.keepEndings(before, after)
	return rules.Reassignments(e.lastNamed(before), after)
}

// reassignClients revokes the clients of the organisations that are leaving, and moves those of the renamed ones. It
// returns a copy of act for each revocation, filled in to describe it.
func (e *Engine) reassignClients(
	leaving []string, renamed map[string]string, act request.Act, n uint64, out *Output,
) (acts []request.Act) {
	e.voidGrantsFor(leaving, renamed)
	e.keys.Rename(renamed)

	all := e.Grants()
	limit := e.grantableIDs(&request.Grant{})

	// Revoking a name cuts the link to its manager, so all owners are looked up first.
	owners := map[string]string{}
	for _, g := range all {
		owners[g.Name] = e.OrganisationOf(g.Name)
	}

	for _, g := range all {
		if owner := owners[g.Name]; owner == "" || !slices.Contains(leaving, owner) {
			e.setOwner(g.Name, renamed[owner]) // Revoked names move too, because they may still manage others.
			continue
		}

		act.Kind = request.ActRevoke
		act.Client = g.Name
		act.Changes = e.standingOf(g.Name).compare(standing{})
		if _, err := e.changeGrant(request.Grant{Name: g.Name}, "", n, limit, out); err == nil {
			acts = append(acts, act) // The only possible refusal is that the name has been revoked already.
		}

		// Whoever takes the organisation's name in this change must neither answer for its clients nor grant them again.
		if e.guardsEndings() && renamed[owners[g.Name]] != "" {
			e.setOwner(g.Name, rules.Nobody)
		}
	}
	return acts
}

// leaverIsDue reports whether the next batch orders the removal of a replica that is listed as rules.Leaving.
func (e *Engine) leaverIsDue() bool {
	return len(e.leavers) > 0 && e.epochs.now != nil && e.epochs.next == nil
}

// retireLeaver orders an epoch without the first replica that is waiting to leave. It runs before the first request of
// the current epoch, so nobody can forestall it, and checkStep lets no other voter retire with it. checkChange has
// already made sure that enough voters remain.
func (e *Engine) retireLeaver(exec *consensus.Exec) {
	if !e.leaverIsDue() {
		return
	}

	_, next := e.nextEpoch(exec)
	settings, err := rules.Retire(next.Settings, e.leavers[0])
	var params message.Params
	if err == nil {
		params, err = e.cfg.Settle(settings)
	}
	if err != nil {
		panic(fmt.Sprintf("execution: cannot remove replica %d: %v (a bug: please report it)", e.leavers[0], err))
	}

	e.recordAct(request.Act{Kind: request.ActChange, Changes: compareSettings(next.Settings, settings)})

	next.Config = params.ConfigDigest
	next.Settings = settings
	next.Replicas[e.leavers[0]] = message.Incarnation{}
	e.epochs.next = next
}

// nameMembers adds to an act the organisations of the replicas and administrators that it mentions. The names are
// stored, because they may be gone or belong to somebody else by the time that the act is read.
func nameMembers(act *request.Act, owners rules.Owners) {
	members := append([]string{act.By}, act.Approvals...)
	names := rules.ParseOwners(act.Organisations)
	for _, d := range act.Changes {
		members = append(members, d.Member())
	}

	for _, member := range members {
		if names[member] == "" && owners[member] != "" {
			names[member] = owners[member]
		}
	}
	act.Organisations = names.String()
}

// auditedOwners returns one value for each organisation, so that an act lists only those that it changes.
func auditedOwners(setting string, to map[string]string) {
	for entry := range strings.SplitSeq(setting, " ") {
		name, members, _ := strings.Cut(entry, "=")
		to[rules.OrganisationsName+"."+name] = members
	}
}
