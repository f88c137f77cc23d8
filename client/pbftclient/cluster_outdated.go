package pbftclient

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/connectivity"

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

// errOutOfReach is the reason for distrusting a file that leads to f+1 replicas of a later epoch, but to no quorum.
var errOutOfReach = errors.New("the replicas that answer are in a later epoch, and too few answer to confirm it; " +
	"if a seal has moved the others, start again with the current file")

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

// warnOfFile logs, once, that the options with which the client was created might not work again. found is the result
// of a round that has confirmed the members.
func (c *Client) warnOfFile(found membership.Resolution) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.confirm.warned || c.o.shared().Reread != nil {
		return
	}

	file, _ := c.o.cluster() // New has checked the options.
	outdated := membership.CheckFile(c.known, file, c.reached)
	if outdated == nil {
		return
	}

	// The file may already describe the next epoch.
	if latest, err := found.Latest(); err == nil && latest.Pending {
		return
	}
	c.confirm.warned = true
	c.log.Warn(membership.StaleFileWarning, "reason", outdated)
}

// reached returns the address at which the client is connected to replica i, or "".
func (c *Client) reached(i int) string {
	if i >= len(c.conns) || c.conns[i].absent() || c.conns[i].grpc.GetState() != connectivity.Ready {
		return ""
	}
	return c.conns[i].grpc.Reached()
}

// CheckFile implements privateapi.Client.
func (p privateClient) CheckFile() (known bool, outdated error) {
	c := p.c
	if err := p.Unusable(); errors.Is(err, ErrOutdatedConfig) {
		return true, err
	}

	read := c.o.shared().Reread
	if read == nil {
		return false, nil
	}
	file, err := read()
	if err != nil {
		return true, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	connected := c.voters.Where(func(i int) bool { return c.conns[i].connected() })
	if c.voters.Decide(connected) {
		return true, membership.CheckFile(c.known, file, c.reached)
	}

	// No proof leads across a seal, so the client cannot follow one that has moved too many replicas.
	later := c.voters.Where(func(i int) bool { return c.ahead().Has(i) && c.conns[i].info.Epoch > file.Epoch() })
	if c.voters.Vouch(connected & later) {
		return true, errOutOfReach
	}
	return false, nil
}
