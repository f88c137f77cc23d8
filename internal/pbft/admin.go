package pbft

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/request"
)

// This file has what the commands of administrators share.

var errNoAdmins = cli.Misused(errors.New("clients have no keys in this cluster: set client_auth: signature in its configuration"))

// adminClient returns a client for the requests of an administrator.
func (c *cluster) adminClient() (*pbftclient.Client, error) {
	if c.key == nil {
		return nil, errNoAdmins
	}
	o := c.clientOptions()
	o.ClientID = request.AdminClient
	return c.client(o)
}

// isAdmin reports whether the key file has the name that administrators submit under.
func (c *cluster) isAdmin() bool {
	return c.key != nil && request.NameOf(c.name) == request.AdminClient
}

// preferOwnID makes an administrator's own client id the default, if the configuration says that each has one.
func (c *cluster) preferOwnID() {
	if c.isAdmin() && c.cfg.AdminQuorum > 1 {
		c.name = request.AdminID(request.Key(c.key.Public().(ed25519.PublicKey)))
	}
}

// learnOwnID is like preferOwnID, but asks the cluster, since the file may be out of date. If the cluster
// does not answer in time, the file decides, and the command itself will report what is wrong.
func (c *cluster) learnOwnID(ctx context.Context) {
	if !c.isAdmin() || c.name != request.AdminClient {
		return
	}
	client, err := pbftclient.New(c.clientOptions())
	if err != nil {
		return
	}
	defer func() { _ = client.Close() }()
	ctx, cancel := withTrips(ctx, askTimeout, askTrips, c.pool.RoundTrip)
	defer cancel()
	if id, err := client.AdminID(ctx); err == nil {
		c.name = id
	}
}

// submitAsAdmin orders an operation under the administrator's client id, whichever that is in the cluster.
func (c *cluster) submitAsAdmin(ctx context.Context, op []byte) (pbftclient.Result, error) {
	client, err := c.adminClient()
	if err != nil {
		return pbftclient.Result{}, err
	}
	return client.SubmitAsAdmin(ctx, op)
}

// checkResult returns the error for an administrator's request that has not taken effect. If the request has
// become a proposal, checkResult prints its id, which is then all that the command writes to standard output.
func (p *program) checkResult(r pbftclient.Result, err error) error {
	if err != nil {
		return p.whatToDo(err, request.AdminClient, r.Number)
	}
	if w, waiting := r.Waiting(); waiting {
		fmt.Fprintln(p.stdout, w.ID)
		return coded{fmt.Errorf("nothing has changed yet: this is proposal %s, which has %d of %d approvals\nthe other administrators can read it with \"%s proposals\", and approve it with \"%[4]s approve %[1]s\"",
			w.ID, w.Approvals, w.Needed, p.names.Self), exitProposed}
	}
	if r.Gone {
		return fmt.Errorf("the request was executed, but its result is longer than max_cached_result: \"%s\" shows what became of it", p.line("proposals", "--all"))
	}
	if why, failed := strings.CutPrefix(string(r.Value), kvError); failed {
		return coded{errors.New(why), exitApplication}
	}
	return nil
}
