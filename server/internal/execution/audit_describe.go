package execution

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// This file builds the acts of the audit trail. They are replicated state, so their names and formats are frozen.

func actBy(kind string, signer publicKey) request.Act {
	return request.Act{Kind: kind, By: crypto.FormatPublicKey(signer[:])}
}

// actOn returns an act that concerns proposal p.
func actOn(p *clienttable.Proposal, kind string, signer publicKey, approvals []publicKey) request.Act {
	a := actBy(kind, signer)
	a.Proposal = p.ID.String()
	a.Client = p.Decoded.Grant.Name
	a.Reason = p.Decoded.Reason
	for _, key := range approvals {
		a.Approvals = append(a.Approvals, crypto.FormatPublicKey(key[:]))
	}
	return a
}

func kindOf(op *request.ConfigOp) string {
	switch {
	case op.Change != nil:
		return request.ActChange
	case op.Program != nil:
		return request.ActProgram
	case op.Space != nil:
		return request.ActSpace
	case op.Grant.Rights == 0:
		return request.ActRevoke
	}
	return request.ActGrant
}

// effectOf returns what a grant or a change would do if the administrators enacted it now.
func (e *Engine) effectOf(op *request.ConfigOp) []request.Difference {
	if op.Program != nil {
		return programEffect(op.Program)
	}
	if op.Space != nil {
		return e.spaceEffect(op.Space)
	}
	if op.Change != nil {
		return compareSettings(e.latestSettings(), op.Change.Settings)
	}
	return e.standingOf(op.Grant.Name).compare(newStanding(op.Grant, "", op.Organisation))
}

// recalledAct describes a proposal that took effect before the trail began. earlier holds those that preceded it.
func (e *Engine) recalledAct(proposal *clienttable.Proposal, earlier []*clienttable.Proposal) request.Act {
	act := actOn(proposal, kindOf(&proposal.Decoded), proposal.Author, proposal.Approvals)
	act.TimeUS = proposal.EnactedUS

	if proposal.Decoded.Change == nil { // A holder may have changed the name since any earlier proposal.
		unknown := standing{request.Unknown, request.Unknown, request.Unknown}
		act.Changes = unknown.compare(newStanding(proposal.Decoded.Grant, "", ""))
		return act
	}

	// A change cites only the digest of the settings that it replaces. Their values are known if the previous recorded
	// change has set them.
	for _, previous := range slices.Backward(earlier) {
		if previous.Decoded.Change == nil {
			continue
		}
		if e.cfg.Cluster.ValueDigest(previous.Decoded.Change.Settings) != proposal.Decoded.Change.From {
			break // A seal or a restore lies in between.
		}
		act.Changes = compareSettings(previous.Decoded.Change.Settings, proposal.Decoded.Change.Settings)
		return act
	}

	act.Changes = compareSettings(nil, proposal.Decoded.Change.Settings)
	for i := range act.Changes {
		act.Changes[i].Before = request.Unknown
	}
	return act
}

// A standing holds a name's key, rights, number of client ids, manager and organisation, as the trail shows them.
type standing [5]string

func newStanding(g request.Grant, manager, owner string) standing {
	if g.Rights == 0 {
		return standing{3: manager}
	}
	return standing{crypto.FormatPublicKey(g.Key[:]), g.Rights.String(), strconv.Itoa(int(g.IDs)), manager, owner}
}

func (e *Engine) standingOf(name string) standing {
	return newStanding(e.clients.GrantOf(name), e.clients.Register().Managers[name], e.OrganisationOf(name))
}

// compare includes the values that stay the same, so that each act shows which key got which rights.
func (s standing) compare(after standing) (all []request.Difference) {
	for i, name := range (standing{"key", "rights", "ids", "manager", "organisation"}) {
		if s[i] != "" || after[i] != "" {
			all = append(all, request.Difference{Name: name, Before: s[i], After: after[i]})
		}
	}
	return all
}

// compareSettings returns the values that differ between two encoded settings, sorted by name. before may be nil.
//
// Addresses become agreed values only with the first change after a founding, a seal or a restore. Until then, each
// replica's file may have different ones, so they are unknown to the trail.
func compareSettings(before, after []byte) (all []request.Difference) {
	old := auditedValues(before)
	next := auditedValues(after)
	names := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(next))
	slices.Sort(names)

	// The settings for idempotency keys are omitted while they have their defaults, and a founding does not list those.
	if old != nil && next != nil {
		for _, name := range []string{rules.KeyRetentionName, rules.KeyMemoryName} {
			old[name] = cmp.Or(old[name], rules.Omitted()[name])
			next[name] = cmp.Or(next[name], rules.Omitted()[name])
		}
	}

	for _, name := range slices.Compact(names) {
		if d := (request.Difference{Before: old[name], After: next[name]}); d.Before != d.After {
			if node, ok := strings.CutSuffix(name, ".address"); ok && old[node+".key"] != "" && next[node+".key"] != "" {
				if d.After == "" {
					continue
				}
				d.Before = cmp.Or(d.Before, request.Unknown)
			}

			// The key in the name of an administrator's value served only to pair up the old and the new value.
			d.Name, _, _ = strings.Cut(name, " ")
			all = append(all, d)
		}
	}
	return all
}

// auditedValues returns the values of settings in the form in which they are compared. Administrators are named after
// their keys, because their positions in the list shift when one of them is removed.
func auditedValues(settings []byte) map[string]string {
	values := rules.ValuesOf(settings)
	if values == nil {
		return nil
	}

	// Settings may omit these values. Without the defaults, merely stating one would look like a change.
	out := map[string]string{rules.AdminQuorumName: "1", rules.RulesVersionName: "0", rules.AppVersionName: "0"}

	members := 0
	for name, value := range values { //maporder: the result is a map
		switch node, field, _ := strings.Cut(name, "."); {
		case strings.HasPrefix(name, "admins["):
			out["admin "+value] = value
		case name == rules.OrganisationsName:
			auditedOwners(value, out)
		case field == "host":
			out[node+".address"] = fmt.Sprintf("%s, ports %s and %s", value, values[node+".port"], values[node+".peer_port"])
		case field != "port" && field != "peer_port":
			out[name] = value
			if field == "key" {
				members++
			}
		}
	}

	if members > 0 { // The agreed value also counts the indexes of removed replicas, which have no keys.
		out["replicas"] = strconv.Itoa(members)
	}
	return out
}
