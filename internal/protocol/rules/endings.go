package rules

import "strings"

// EndingOf returns the ending of a client's name: north for erp@north, and for the writer @north. It returns "" unless
// the name's last @ is followed by something that an organisation could be called.
//
// Since OwnClientsSince, an ending has at most one owner. An organisation owns its present name as an ending, and the
// ending of every name that was ever granted to it, which is how it keeps its clients through a renaming. To list them,
// the executor takes the endings of those grants, revoked or not, for which Engine.OrganisationOf returns the
// organisation, and adds its name in Owners. A former name under which no client was ever granted is free for another
// organisation to take, so whatever lists it as an ending must drop it at the renaming or the removal.
//
// In a cluster without organisations, or under earlier rules, an ending proves nothing.
func EndingOf(client string) string {
	at := strings.LastIndexByte(client, '@')
	if at < 0 || !organisationName.MatchString(client[at+1:]) {
		return ""
	}
	return client[at+1:]
}
