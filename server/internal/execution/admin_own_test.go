package execution

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

const (
	maySubmit = request.RightSubmit
	mayGrant  = request.RightAdmin
	needsVote = "has not taken effect yet"
)

func TestAnOrganisationManagesItsOwnClientsAtOnce(t *testing.T) {
	l := newLeague(t, fourOrganisations(10))
	l.want(l.try(ofNorth, "erp@north", maySubmit, 4), "granted")
	l.want(l.try(ofNorth, "erp@north", request.RightQuery, 4), "granted")
	l.want(l.try(ofSouth, "erp@north", maySubmit, 4), "belongs to the organisation north")
	l.want(l.try(ofSouth, "web@north", maySubmit, 4), "belongs to the organisation north")
	l.want(l.try(ofSouth, "erp@north", 0, 0), needsVote)
	l.want(l.try(ofNorth, "erp@north", 0, 0), "revoked")

	for _, name := range []string{"ERP@north", "@north", "-x@north", "a@west@north", "е@north", "a b@north"} {
		l.want(l.try(ofNorth, name, maySubmit, 1), "must be called like")
	}
	for _, name := range []string{"erp", "erp@north-east", "erp@North"} {
		l.want(l.try(ofNorth, name, maySubmit, 1), needsVote)
	}

	l.want(l.grant(ofNorth, grantFor("desk@north", ofSouth, mayGrant, 1)), "belongs to an administrator")
	forSouth := request.Note{Organisation: "south"}.Wrap(new(grantFor("x@north", 99, maySubmit, 1)).AppendOp(nil))
	l.want(l.do(ofNorth, forSouth), "cannot move to south")
	if len(l.Proposals(true)) != 4 {
		t.Errorf("got the proposals %v, want only the four that need a vote", l.Proposals(true))
	}
}

func TestAnEndingMeansNothingUnderVersion9(t *testing.T) {
	l := newLeague(t, fourOrganisations(9))
	l.want(l.try(ofNorth, "erp@north", maySubmit, 4), needsVote)
	desk := l.admit(ofNorth, "desk", mayGrant, 100)
	l.want(l.try(desk, "erp@west", maySubmit, 90), "granted")
	l.want(l.try(desk, "erp@west", 0, 0), "revoked")
	l.want(l.try(desk, "more", maySubmit, 11), "only 10 are left")
}

func TestAVoteBarsANameUntilAnotherVote(t *testing.T) {
	l := newLeague(t, fourOrganisations(10))
	desk := l.admit(ofNorth, "desk@north", mayGrant, 1)
	l.admit(ofNorth, "erp@north", maySubmit, 4)

	// North cannot dodge the vote by changing or revoking the name.
	proposal := l.try(ofSouth, "erp@north", 0, 0)
	l.want(l.try(ofNorth, "erp@north", maySubmit, 4), "granted")
	l.want(l.try(ofNorth, "erp@north", 0, 0), "revoked")
	l.want(l.second(ofSouth, proposal), "revoked")

	l.want(l.try(desk, "erp@north", maySubmit, 4), "by a vote")
	l.want(l.try(ofSouth, "erp@north", maySubmit, 4), "belongs to the organisation north")
	proposal = l.try(ofNorth, "erp@north", maySubmit, 4)
	l.want(proposal, needsVote)
	l.want(l.second(ofNorth, proposal), "granted")
	l.want(l.try(desk, "erp@north", maySubmit, 4), "granted")
}

func TestAHelpDeskIsOnlyADelegate(t *testing.T) {
	for _, quorum := range []int{1, 2} {
		s := fourOrganisations(10)
		s.quorum = quorum
		l := newLeague(t, s)
		desk := l.admit(ofNorth, "desk@north", mayGrant, 1)
		l.admit(ofNorth, "other@north", mayGrant, 1)
		l.admit(ofNorth, "erp@north", maySubmit, 1)
		l.admit(ofSouth, "erp@south", maySubmit, 1)
		l.admit(ofNorth, "auditor", maySubmit, 1)

		l.want(l.try(desk, "erp@north", maySubmit, 20), "granted")
		for _, name := range []string{"erp@south", "auditor", "west-erp", "erp@coast"} {
			l.want(l.try(desk, name, maySubmit, 1), "can add only names that end in @north")
			l.want(l.try(desk, name, 0, 0), "can add only names that end in @north")
		}
		l.want(l.try(desk, "third@north", mayGrant, 1), "cannot appoint")
		l.want(l.try(desk, "other@north", maySubmit, 1), "cannot appoint")
		l.want(l.try(desk, "other@north", 0, 0), "cannot appoint")
	}
}

func TestAHelpDeskDoesNotRunDry(t *testing.T) {
	s := fourOrganisations(10)
	s.maxClients = 10_000
	l := newLeague(t, s)
	desk := l.admit(ofNorth, "desk@north", mayGrant, 1)
	for i := range 1000 {
		g := grantFor(fmt.Sprint("job", i, "@north"), 99, request.RightQuery, 16)
		l.want(l.grant(desk, g), "granted")
		l.want(l.grant(desk, request.Grant{Name: g.Name}), "revoked")
	}
	l.want(l.try(desk, "big@north", maySubmit, 793), "may have 1795 in all, and only 792 more are left")
	l.want(l.try(desk, "big@north", maySubmit, 792), "granted")
	l.want(l.try(ofSouth, "big@south", maySubmit, 1795), "granted")
	l.want(l.try(ofSouth, "big", maySubmit, 1796), "may have 1795 in all")
}

func TestOneBatchCannotExceedAShare(t *testing.T) {
	l := newLeague(t, fourOrganisations(10))
	id := request.AdminID(keyOfClient(ofNorth))
	var groups []request.GroupView
	for i := range 5 {
		op := new(grantFor(fmt.Sprint(i, "@north"), l.newKey(), maySubmit, 10)).AppendOp(nil)
		groups = append(groups, signedBy(t, ofNorth, id, request.KindConfig, uint64(i), op))
	}
	if l.runBatch(groups...); len(l.Grants()) != 4 {
		t.Errorf("a share is exceeded: %d names have got 10 client ids each, want 4", len(l.Grants()))
	}
}

func TestTheFormerKeysOfAHelpDeskCountTowardsTheShare(t *testing.T) {
	l := newLeague(t, fourOrganisations(10))
	for range 100 {
		desk := l.newKey()
		if l.grant(ofNorth, grantFor("desk@north", desk, mayGrant, 1)) != "granted" {
			break
		}
		l.try(desk, "none@north", 0, 0)
	}
	if used := l.Clients() - 1; used > 40 { // One id is the administrator's.
		t.Errorf("a share is exceeded: north has used %d of 40 client ids", used)
	}
	l.want(l.try(ofNorth, "desk@north", 0, 0), "revoked")
}

func TestTheAllowanceIsTheWholeOrganisations(t *testing.T) {
	l := newLeague(t, fourOrganisations(10))
	desk := l.admit(ofNorth, "desk@north", mayGrant, 1)
	l.admit(ofNorth, "erp@north", maySubmit, 1)
	l.setPair(ownAllowanceKey("north"), uint64(l.timeUS), rules.MaxRegrants-1)

	l.want(l.try(ofNorth, "erp@north", maySubmit, 1), "granted")
	l.want(l.try(desk, "erp@north", maySubmit, 1), "is used up")
	proposal := l.try(ofNorth, "erp@north", maySubmit, 1)
	l.want(proposal, needsVote)

	// A proposal must not undo what the organisation has done since.
	l.want(l.try(desk, "erp@north", 0, 0), "revoked")
	l.want(l.second(ofNorth, proposal), "is void")
}

func TestAnOwnGrantCannotTakeTheKeyOfAnOpenProposal(t *testing.T) {
	l := newLeague(t, fourOrganisations(10))
	proposal := l.grant(ofSouth, grantFor("auditor", 99, request.RightRead, 1))
	l.want(l.grant(ofNorth, grantFor("spoiler@north", 99, maySubmit, 1)), "an open proposal concerns")
	l.want(l.second(ofSouth, proposal), "granted")
}

func TestAWithheldGrantCannotUndoARevocation(t *testing.T) {
	l := newLeague(t, fourOrganisations(10))
	l.admit(ofNorth, "erp@north", maySubmit, 1)
	rekey := new(grantFor("erp@north", 99, maySubmit, 1)).AppendCitingOp(nil, l.DescribeName("erp@north").Revision)
	l.want(l.do(ofNorth, rekey), "granted")
	l.want(l.do(ofNorth, rekey), "granted")
	l.want(l.try(ofNorth, "erp@north", 0, 0), "revoked")
	l.want(l.do(ofNorth, rekey), "has changed since")
}

func TestNamesFromBeforeTheRaiseKeepTheirRules(t *testing.T) {
	l := newLeague(t, fourOrganisations(9))
	l.admit(ofNorth, "auditor", request.RightRead, 1)
	l.admit(ofNorth, "auditor@north", request.RightRead, 1)
	desk := l.admit(ofNorth, "desk", mayGrant, 20)
	l.admit(desk, "shop", maySubmit, 1)
	l.admit(desk, "till@north", maySubmit, 1)
	stale := l.try(ofSouth, "late@north", maySubmit, 1)
	l.want(l.amend(l.terms.raised(), ""), "epoch")

	for _, name := range []string{"auditor", "auditor@north"} {
		l.want(l.try(ofNorth, name, request.RightRead, 1), needsVote)
		l.want(l.try(ofNorth, name, 0, 0), needsVote)
		l.want(l.try(desk, name, request.RightRead, 1), "only the administrators can change it")
	}
	l.want(l.second(ofSouth, stale), "belongs to the organisation north")

	l.want(l.try(desk, "shop", maySubmit, 2), "granted")
	l.want(l.try(desk, "west-erp", maySubmit, 1), "can add only names that end in @north")
	l.want(l.try(desk, "erp@north", maySubmit, 30), "granted")

	// Not even a vote moves a name with an ending, whether alone or with its manager.
	for _, name := range []string{"auditor@north", "desk"} {
		op := new(grantFor(name, l.newKey(), maySubmit, 1)).AppendOp(nil)
		l.want(l.do(ofSouth, request.Note{Organisation: "south"}.Wrap(op)), "cannot move to south")
	}
}

func TestAHolderWithoutAnOrganisationTakesNoEnding(t *testing.T) {
	l := newLeague(t, fourOrganisations(10))
	op := new(grantFor("desk", 99, mayGrant, 10)).AppendOp(nil)
	l.pass(ofNorth, request.Note{Organisation: rules.Nobody}.Wrap(op))
	l.want(l.try(99, "shop", maySubmit, 1), "granted")
	l.want(l.try(99, "erp@north", maySubmit, 1), "belongs to no organisation")
	l.want(l.try(99, "erp@coast", maySubmit, 1), "belongs to no organisation")
}

func TestASquattedEndingBlocksTheRaise(t *testing.T) {
	for way, change := range map[string]func(*league, terms) string{
		"a vote": func(l *league, next terms) string { return l.amend(next, "") },
		"a seal": (*league).seal,
	} {
		l := newLeague(t, fourOrganisations(9))
		desk := l.admit(ofNorth, "desk", mayGrant, 20)
		l.admit(desk, "erp@west", maySubmit, 10)
		l.want(l.try(desk, "erp@west", 0, 0), "revoked")

		l.want(change(l, l.terms.raised()), `west is blocked by "erp@west"`)
		if got := change(l, l.terms.raised().with(map[int]string{ofWest: "coast"})); strings.HasPrefix(got, "ERROR") {
			t.Fatalf("with another name for west, %s gets %q", way, got)
		}
		if ids := l.clients.GrantOf("erp@west").IDs; ids != 1 {
			t.Errorf("after %s, the revoked name is charged for %d client ids, want 1", way, ids)
		}
	}
}

// Replicas that know only version 9 must get the same result for anything that one administrator can do.
func TestVersion9AcceptsTheProposalOfARaiseThatIsBlocked(t *testing.T) {
	l := newLeague(t, fourOrganisations(9))
	l.admit(ofNorth, "erp@west", maySubmit, 1)
	change := request.Change{From: l.SettingsDigest(), Settings: l.terms.raised().encode()}
	l.want(l.ask(ofNorth, change.AppendOp(nil)), needsVote)
}

func TestNoEndingCanBeTakenBetweenTheRaiseAndItsEpoch(t *testing.T) {
	l := newLeague(t, fourOrganisations(9))
	desk := l.admit(ofNorth, "desk", mayGrant, 20)
	l.want(l.order(l.terms.raised(), ""), "epoch")
	l.want(l.try(desk, "erp@west", maySubmit, 1), "can add only names that end in @north")
	if l.cfg.RulesVersion != 9 {
		t.Error("the new epoch has begun, so this test checks nothing")
	}
}

func TestARenamedOrganisationKeepsItsEnding(t *testing.T) {
	l := newLeague(t, fourOrganisations(10))
	l.admit(ofNorth, "erp@north", maySubmit, 1)
	l.want(l.amend(l.terms.with(map[int]string{ofNorth: "south", ofSouth: "north"}), ""), "north is blocked by")
	l.want(l.amend(l.terms.with(map[int]string{ofNorth: "hills"}), ""), "epoch")

	l.want(l.try(ofNorth, "erp@north", maySubmit, 1), "granted")
	l.want(l.try(ofNorth, "web@hills", maySubmit, 1), "granted")
	l.want(l.try(ofNorth, "web@north", maySubmit, 1), "renamed or removed")
	l.want(l.try(ofSouth, "web@north", maySubmit, 1), "renamed or removed")
	l.want(l.amend(l.terms.with(map[int]string{ofSouth: "north"}), ""), "north is blocked by")
	l.want(l.amend(l.terms.with(map[int]string{ofNorth: "north"}), ""), "epoch")
	l.want(l.try(ofNorth, "web@north", maySubmit, 1), "granted")
}

func TestTheNextHolderOfANameDoesNotGetTheClientsThatHaveLeft(t *testing.T) {
	l := newLeague(t, fourOrganisations(10))
	l.admit(ofWest, "erp@west", maySubmit, 1)
	l.want(l.amend(l.terms.with(map[int]string{ofWest: "-", 4: "west"}), "west"), "west is blocked by")
	l.want(l.amend(l.terms.with(map[int]string{ofWest: "coast"}), ""), "epoch")
	l.want(l.amend(l.terms.with(map[int]string{ofWest: "-", ofEast: "coast"}), "coast"), "epoch")
	l.want(l.try(ofEast, "erp@west", maySubmit, 1), "renamed or removed")
	l.want(l.amend(l.terms.with(map[int]string{4: "west"}), ""), "west is blocked by")
}

func TestTheNextHolderOfANameDoesNotAnswerForClientsThatAVoteHasGranted(t *testing.T) {
	for way, change := range map[string]func(*league, terms) string{
		"a vote": func(l *league, next terms) string { return l.amend(next, "west") },
		"a seal": (*league).seal,
	} {
		l := newLeague(t, fourOrganisations(10))
		l.admit(ofWest, "erp@coast", maySubmit, 1)

		result := change(l, l.terms.with(map[int]string{ofWest: "-", ofEast: "west"}))
		if got := l.OrganisationOf("erp@coast"); got != rules.Nobody {
			t.Errorf("after %s (%s), the client of the organisation that has left belongs to %q", way, result, got)
		}
		l.want(l.amend(l.terms.with(map[int]string{ofEast: "coast"}), ""), "coast is blocked by")
	}
}

func TestOmittingTheNamesFreesNoEnding(t *testing.T) {
	named := fourOrganisations(10)
	l := newLeague(t, named)
	l.admit(ofNorth, "erp@north", maySubmit, 1)
	l.want(l.seal(named.with(map[int]string{ofNorth: "", ofSouth: "", ofEast: "", ofWest: ""})), "sealed")

	l.want(l.try(ofSouth, "erp@north", maySubmit, 1), "renamed or removed")
	l.want(l.amend(named.with(map[int]string{ofNorth: "south", ofSouth: "north"}), ""), "north is blocked by")
	l.want(l.amend(named, ""), "epoch")
	l.want(l.try(ofNorth, "erp@north", maySubmit, 1), "granted")
}
