package pbftclient

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/internal/cluster/membership"
)

// ErrOutdatedConfig means that the client's configuration belongs to another cluster or epoch, as happens after a
// restore, or after a seal that replaces several members. Create a new client from the current configuration file.
// It takes more than f replicas to cause this error, and the client recovers if its own cluster answers again.
//
// When a request fails for this reason, its error either also matches [ErrNotSent] or is an [*UnknownError].
var ErrOutdatedConfig = membership.ErrOutdated

// errOtherMembers is the reason why a client without a key stops after a change of the members.
var errOtherMembers = fmt.Errorf("%w: the members have changed; get the current pbft.yaml from an operator, "+
	"and start again with it", ErrOutdatedConfig)

// leftBehind reports whether the last round has found that the client needs a new configuration.
func (c *Client) leftBehind() bool { return errors.Is(c.confirm.refusal, ErrOutdatedConfig) }

// amongStrangers reports whether f+1 voters are not the replicas that the client expects. A round finds out why.
func (c *Client) amongStrangers() bool {
	return c.voters.Vouch(c.voters.Where(func(i int) bool { return c.conns[i].unexpected }))
}

// endUnanswerable ends the requests that were sent to a cluster that is no longer there.
func (s *Session) endUnanswerable(cause error, ended []*Call) []*Call {
	s.out.each(func(r *slot) {
		if r.sent && !r.elsewhere {
			brief := markedError{error: errors.New("the cluster was replaced"), mark: ErrOutdatedConfig}
			err := &UnknownError{Client: s.id, Number: r.number, Cause: brief, state: cause.Error()}
			ended = append(ended, s.end(r, Result{}, err))
		}
	})
	return ended
}

func (p privateClient) Unusable() error {
	c := p.c
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.leftBehind(), errors.Is(c.confirm.refusal, membership.ErrConflict):
		return c.confirm.refusal
	case c.outdated:
		return errOtherMembers
	}
	return nil
}
