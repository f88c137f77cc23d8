package command

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file holds the helpers that the administrators' commands share.

var errNoAdmins = cli.Misused(errors.New("clients have no keys in this cluster: set client_auth: " +
	"signature in its configuration"))

// admin returns the client for inspecting and administering the cluster. It shares the command's view, so its calls
// must not run concurrently.
func (c *cluster) admin() (*pbftclient.Client, error) {
	if c.adminClient != nil {
		return c.adminClient, nil
	}
	o := c.separateOptions()
	executed := func(client string, number uint64) { c.lastChange = nameJSON{Client: client, Number: &number} }
	private.Set(&o, privateapi.Shared{Pool: &c.pool, View: &c.View, Linger: true, Executed: executed})
	if c.key != nil {
		o.ClientID = request.AdminClient
	}
	var err error
	c.adminClient, err = c.client(o)
	return c.adminClient, err
}

// keyedAdmin is like admin, but fails if the cluster has no administrators.
func (c *cluster) keyedAdmin() (*pbftclient.Client, error) {
	if c.key == nil {
		return nil, errNoAdmins
	}
	return c.admin()
}

// publicKey returns this client's public key in the format of the configuration file.
func (c *cluster) publicKey() string { return crypto.FormatPublicKey(keys.Public(c.key)) }

// refusedIfDenied attaches exitRefused to err if the replicas do not accept this client's key. Commands that existed in
// the first releases do not use it, because they have always exited with 1 in that case.
func refusedIfDenied(err error) error {
	if errors.Is(err, pbftclient.ErrRefused) {
		return coded{error: err, code: exitRefused}
	}
	return err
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
	ctx, cancel := clusterview.WithTrips(ctx, clusterview.AskTimeout, clusterview.AskTrips, c.pool.RoundTrip)
	defer cancel()
	if id, err := client.AdminID(ctx); err == nil {
		c.name = id
	}
}

// submitAsAdmin submits an operation under whichever client id the cluster assigns to this administrator.
func (c *cluster) submitAsAdmin(ctx context.Context, op []byte) (pbftclient.Result, error) {
	client, err := c.keyedAdmin()
	if err != nil {
		return pbftclient.Result{}, err
	}
	r, err := client.SubmitAsAdmin(ctx, op)
	if executedAnyway(err) == nil {
		id, _ := client.AdminID(ctx) // The client knows the id by now, so this does not wait.
		c.name = cmp.Or(id, c.name)
	}
	return r, err
}
