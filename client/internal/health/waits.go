package health

import (
	"fmt"
	"time"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// Long waits are only a warning, because the remedy may be a rolling restart, each step of which waits for a healthy
// cluster.

const (
	overloaded  = pbftv1.WaitCause_WAIT_CAUSE_OVERLOADED
	slowPrimary = pbftv1.WaitCause_WAIT_CAUSE_SLOW_PRIMARY
)

// longWaits reports the waits that f+1 voters see under the current primary.
func longWaits(c *Cluster) Problem {
	if noExecution(c) != none { // The advice about the load and the primary would be misleading.
		return none
	}

	waits := c.agreedWaits("")
	if waits == nil {
		return c.waitsOfOneClient()
	}

	// The primary has no say in the cause, and a cause that f+1 backups contradict is in doubt.
	backups := c.seeingWaits("").Without(c.Position.Primary)
	named := func(cause pbftv1.WaitCause) bool {
		return c.Voters.Vouch(backups & c.saying(func(x *Claim) bool { return x.GetLongWaits().GetCause() == cause }))
	}
	switch {
	case named(overloaded) && !named(slowPrimary):
		waits.Cause = overloaded
	case named(slowPrimary) && !named(overloaded):
		waits.Cause = slowPrimary
	}

	signed, _ := Agreed(c, clientsSign)
	return c.describeWaits(waits, c.Position.Primary, signed)
}

// waitsOfOneClient passes on the unconfirmed word of one client, if f+1 voters have heard it.
func (c *Cluster) waitsOfOneClient() Problem {
	for i := range c.Voters.All() {
		client := c.Claim(i).GetLongWaits().GetOnlyClient()
		if waits := c.agreedWaits(client); waits != nil {
			return c.describeWaits(waits, c.Position.Primary, false)
		}
	}
	return none
}

// seeingWaits returns the voters that report long waits under the current primary. If onlyClient is empty, those are
// confirmed waits, and otherwise they are that client's.
func (c *Cluster) seeingWaits(onlyClient string) quorum.Set {
	return c.saying(func(x *Claim) bool {
		current := c.Position != nil && PositionOf(x) == *c.Position
		return current && x.GetLongWaits() != nil && x.GetLongWaits().GetOnlyClient() == onlyClient
	})
}

// agreedWaits returns the figures that f+1 of those voters have reached, without a cause, or nil if there are fewer.
func (c *Cluster) agreedWaits(onlyClient string) *pbftv1.LongWaits {
	seeing := c.seeingWaits(onlyClient)
	if !c.Voters.Vouch(seeing) {
		return nil
	}

	reached := func(figure func(*pbftv1.LongWaits) uint64) uint64 {
		n, _ := c.Voters.Reached(func(i int) (uint64, bool) { return figure(c.Claim(i).GetLongWaits()), seeing.Has(i) })
		return n
	}
	return &pbftv1.LongWaits{
		LongestMs:    reached((*pbftv1.LongWaits).GetLongestMs),
		ForS:         reached((*pbftv1.LongWaits).GetForS),
		RequestsPerS: reached((*pbftv1.LongWaits).GetRequestsPerS),
		OnlyClient:   onlyClient,
	}
}

// OwnWaits returns the long waits that replica i reports, for an operator who can ask no other. Its Kind is empty if
// there are none.
func (c *Cluster) OwnWaits(i int) Problem {
	x := c.Claim(i)
	if x.GetLongWaits() == nil || x.GetStalled() {
		return none
	}
	return c.describeWaits(x.GetLongWaits(), int(x.GetPrimary()), clientsSign(x)).about(-1, "")
}

func clientsSign(x *Claim) bool { return x.GetClientAuth() == config.Signature }

// describeWaits says what is known about long waits, what is not, and what the operators can do.
func (c *Cluster) describeWaits(w *pbftv1.LongWaits, primary int, signed bool) Problem {
	const page = " (see docs/operations.md#long-waits)"
	longest := (time.Duration(w.GetLongestMs()) * time.Millisecond).Round(100 * time.Millisecond)
	if w.GetOnlyClient() != "" {
		return warning("client_waits", "client %.64q says that its requests keep waiting for up to %v. Nobody else "+
			"confirms that, so the cause may be its own load or network, or the cluster"+page, w.GetOnlyClient(), longest)
	}

	facts := fmt.Sprintf("for %v, requests have kept waiting for up to %v, while the cluster has executed about %d a "+
		"second. ", seconds(w.GetForS()), longest, w.GetRequestsPerS())
	if c.Voters.Len() == 1 {
		return warning("long_waits", "%sReduce the load, or check the replica's host"+page, facts)
	}

	replace := c.howToReplace(primary, signed) + page
	switch cause := w.GetCause(); {
	case cause == overloaded && w.GetRequestsPerS() > 0:
		return warning("overloaded", "%sThe cluster is overloaded, so reduce the load. The replicas cannot tell whether "+
			"the primary, replica %d, also uses that load as a cover for delays. To find out, %s", facts, primary, replace)
	case cause == slowPrimary:
		return warning("slow_primary", "%sThat load does not explain the waits: the primary, replica %d, is holding "+
			"requests back, or its host or its links to the clients are too slow, unless the clients' own network is. "+
			"To replace it, %s", facts, primary, replace)
	}
	return warning("long_waits", "%sThe replicas cannot tell whether the cause is the load, slow disks or links, or the "+
		"primary, replica %d. To try another primary, %s", facts, primary, replace)
}

func (c *Cluster) howToReplace(primary int, signed bool) string {
	accuse := fmt.Sprintf(`"pbft --key replica.pem accuse %d", where replica.pem is their replica's key`, primary)
	if !signed {
		accuse = fmt.Sprintf(`"pbft accuse %d --replica INDEX" on their replica's host`, primary)
	}
	return fmt.Sprintf(`run "pbft handover", or, if it will not give way, have the operators of %d other replicas `+
		"run %s", c.Voters.WeakQuorum(), accuse)
}
