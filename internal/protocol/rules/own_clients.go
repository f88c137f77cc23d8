package rules

import (
	"errors"
	"regexp"
	"strings"
)

// This file holds the rules for the clients that an organisation manages itself. Its numbers and texts are part of
// version 10, and must never change.

// The reasons for refusing a grant or a revocation.
const (
	GrantChanged Text = "the grant of %q has changed since this request was made: review it and try again"
	NotYourName  Text = "the name %q belongs to the organisation %s, so only its administrators and help desks " +
		"can grant it"
	EndingClosed Text = "the ending of %q belongs to an organisation that was renamed or removed: " +
		"choose a name with a present organisation's ending"
	BadOwnName Text = "an organisation's client must be called like %q, with lower-case letters, digits, dots and " +
		"hyphens before the @, beginning with a letter or a digit, got %q"
	NameStays  Text = "the ending of %q proves its organisation, so it cannot move to %s: grant a new name instead"
	NameBarred Text = "the administrators have revoked %q by a vote, so it takes a proposal by an administrator of %s " +
		"to grant it again"
	MembersKey Text = "this key belongs to an administrator or a replica: give %q a key of its own"

	DeskNames   Text = "the help desk %q can add only names that end in @%s, and change only those of %s, got %q"
	DeskOfNone  Text = "the help desk %q belongs to no organisation, so it cannot change %q, whose ending could name one"
	DeskAndDesk Text = "a help desk cannot appoint, change or revoke a help desk: ask an administrator of %s"

	OwnShareUsed Text = "cannot grant %d client ids to %q: the clients of %s may have %d in all, and only %d more are " +
		"left: grant fewer with --ids, revoke clients that are not needed, or propose a higher max_clients"
	CommonShareUsed Text = "cannot grant %d client ids to %q: the names that no organisation manages itself may have %d " +
		"in all, and only %d more are left: grant fewer with --ids, choose a name that ends in @ and your organisation, " +
		"or propose a higher max_clients"
	OwnRegrantsUsed Text = "the allowance of %s for replacing grants, %d in 30 days, is used up: " +
		"wait, or have an administrator of %s propose this grant"
)

// The reason for refusing settings in which an organisation would answer for somebody else's clients, and its parts.
const (
	EndingsTaken Text = "an organisation's name must not be the ending of a client that is not its own, even a revoked " +
		"one: %s; choose another name, for which \"pbft org name\" renames an organisation, and first revoke any help " +
		"desk that could take that one too"
	EndingTaken Text = "%s is blocked by %s"
	AndMore     Text = "%s and %d more"

	// MaxNamedBlockers is the number of clients that EndingTaken lists.
	MaxNamedBlockers = 10
)

// ErrNoRevisions refuses a grant that cites a revision under earlier rules.
var ErrNoRevisions = errors.New("a grant can cite a revision only from rules_version 10 on")

// ShareOfIDs returns how many client ids each organisation may give to its own clients. All other names share as many.
func ShareOfIDs(maxClients, organisations int) int {
	return max(maxClients-adminIDs, 0) / (organisations + 1)
}

// ownName allows no character that could make one name look like another, or like an option of a command.
var ownName = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]*@[^@]*$`)

// CheckOwnName returns an error unless an organisation may create a name, which must have its ending.
func CheckOwnName(name string) error {
	if !ownName.MatchString(name) {
		return BadOwnName.Err("erp@"+EndingOf(name), name)
	}
	return nil
}

// Blockers lists the clients that keep an organisation from having its name, for EndingsTaken.
func Blockers(organisation string, clients []string) string {
	var quoted []string
	for _, name := range clients[:min(len(clients), MaxNamedBlockers)] {
		quoted = append(quoted, Text("%q").With(name))
	}

	list := strings.Join(quoted, ", ")
	if more := len(clients) - len(quoted); more > 0 {
		list = AndMore.With(list, more)
	}
	return EndingTaken.With(organisation, list)
}
