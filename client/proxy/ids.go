package proxy

import (
	"context"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file translates between the client ids of callers and those in the cluster, which begin with the proxy's name.

// inCluster returns the id under which the cluster knows a caller's client id.
func (d *proxy) inCluster(client string) string {
	// Receipts and the access log show this proxy's ids with its name, which must not be added a second time.
	if own, named := strings.CutPrefix(client, d.o.Name+"/"); named && request.IsChosenBy(d.o.Name, own) {
		client = own
	}
	return request.InCluster(d.o.Name, client)
}

// asCaller is the inverse of inCluster. It returns the id of another proxy or program unchanged.
func (d *proxy) asCaller(id string) string {
	if id == d.o.Name {
		return d.stem
	}
	return strings.TrimPrefix(id, d.o.Name+"/")
}

// checkClient returns a gRPC status unless the proxy can act for a caller's client id.
func (d *proxy) checkClient(client string) error {
	if err := api.CheckClient(client); err != nil {
		return err
	}
	if request.IsAutomatic(client) && !strings.HasPrefix(client, d.stem) {
		return status.Errorf(codes.InvalidArgument, "client %s was not chosen by a proxy with the name %q, so its request "+
			"would be a new one here: retry it at a proxy with the same name as the first", client, d.o.Name)
	}

	id := d.inCluster(client)
	if err := request.CheckClient(id); err != nil {
		return status.Errorf(codes.InvalidArgument, "client %q is %q in the cluster: %v", client, id, err)
	}
	return api.CheckUnreserved(client, id)
}

// askSession is like ask, for a call in the session of a caller's client id. Callers may use any number of ids, so a
// session lasts only while it is in use.
func (d *proxy) askSession(ctx context.Context, id string, call func(*pbftclient.Session) error) error {
	if err := d.checkClient(id); err != nil {
		return err
	}

	return d.ask(ctx, func(client *pbftclient.Client) error {
		s, release, err := client.Borrow(d.inCluster(id))
		if err != nil {
			return err
		}
		defer release()
		return call(s)
	})
}
