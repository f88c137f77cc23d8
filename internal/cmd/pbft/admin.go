package pbft

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/request"
)

// This file holds the helpers that the administrators' commands share.

var errNoAdmins = cli.Misused(errors.New("clients have no keys in this cluster: set client_auth: " +
	"signature in its configuration"))

// adminClient returns a client for the requests of an administrator.
func (c *cluster) adminClient() (*pbftclient.Client, error) {
	if c.key == nil {
		return nil, errNoAdmins
	}
	o := c.clientOptions()
	o.ClientID = request.AdminClient
	return c.client(o)
}

// isAdmin reports whether the name in the key file is the one under which administrators submit requests.
func (c *cluster) isAdmin() bool {
	return c.key != nil && request.NameOf(c.name) == request.AdminClient
}

// preferOwnID switches an administrator to their own client id if the configuration gives each administrator one, which
// it does when admin_quorum is above 1.
func (c *cluster) preferOwnID() {
	if c.isAdmin() && c.cfg.AdminQuorum > 1 {
		c.name = request.AdminID(request.Key(c.key.Public().(ed25519.PublicKey)))
	}
}

// learnOwnID is like preferOwnID, but asks the cluster, since the configuration file may be out of date. If the cluster
// does not answer in time, the id is left as it is, and the command itself will report the problem.
func (c *cluster) learnOwnID(ctx context.Context) {
	if !c.isAdmin() || c.name != request.AdminClient {
		return
	}
	client, err := pbftclient.New(c.clientOptions())
	if err != nil {
		return
	}
	defer func() { _ = client.Close() }()
	ctx, cancel := clusterview.WithTrips(ctx, askTimeout, askTrips, c.pool.RoundTrip)
	defer cancel()
	if id, err := client.AdminID(ctx); err == nil {
		c.name = id
	}
}

// submitAsAdmin submits an operation under whichever client id the cluster assigns to this administrator.
func (c *cluster) submitAsAdmin(ctx context.Context, op []byte) (pbftclient.Result, error) {
	client, err := c.adminClient()
	if err != nil {
		return pbftclient.Result{}, err
	}
	return client.SubmitAsAdmin(ctx, op)
}

// checkResult returns an error unless an administrator's request has taken effect. If the request has become a
// proposal, checkResult prints the proposal's id, which is then all that the command writes to standard output.
func (p *program) checkResult(r pbftclient.Result, err error) error {
	if err != nil {
		return p.whatToDo(err, request.AdminClient, r.Number)
	}
	if w, waiting := r.Waiting(); waiting {
		fmt.Fprintln(p.stdout, w.ID)
		return coded{fmt.Errorf("nothing has changed yet: this is proposal %s, "+
			"which has %d of %d approvals\nthe other administrators can read it with \"%s proposals\", "+
			"and approve it with \"%[4]s approve %[1]s\"",
			w.ID, w.Approvals, w.Needed, p.names.Self), exitProposed}
	}
	if r.Gone {
		return fmt.Errorf("the request was executed, but its result is longer than max_cached_result: "+
			"\"%s\" shows what became of it", p.line("proposals", "--all"))
	}
	if why, failed := strings.CutPrefix(string(r.Value), kvError); failed {
		return coded{errors.New(why), exitApplication}
	}
	return nil
}
