package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/request"
)

// misusesRescue reports whether a group has an operation from request.Rescue that must not be ordered. Replicas of
// earlier releases cannot parse one, and would be left behind. While the rules still allow such replicas, only an
// administrator who could also remove them alone may bring that about.
func (r *Replica) misusesRescue(g request.GroupView) bool {
	if r.c.RulesVersion >= 3 || string(request.NameOf(g.Client)) != request.AdminClient || !g.HasRescue() {
		return false
	}
	return r.c.AdminQuorum > 1 || !slices.Contains(r.c.Admins, request.Key(g.Signer()))
}
