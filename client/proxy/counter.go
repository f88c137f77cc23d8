package proxy

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/gateway"
)

// Each running proxy claims a client id for the callers that name none, and a restarted proxy gets the same one again.
// Proxies leave about half of their name's ids to other callers. The remaining proxies share the id that is the name
// itself, which needs no quota, but costs them a query for each number.

const (
	// sharers is the number of proxies that can share an id at full load without closing each other's numbers.
	sharers = 4

	// prospectsTime bounds the query that precedes the acceptance of a request with a reply URL.
	prospectsTime = time.Second
)

// ClientID implements gateway.StandIn.
func (d *proxy) ClientID(client string) string {
	// Receipts and the access log show this proxy's ids with its name, which must not be added a second time.
	if own, named := strings.CutPrefix(client, d.o.Name+"/"); named && request.IsChosenBy(d.o.Name, own) {
		client = own
	}
	return request.InCluster(d.o.Name, client)
}

// CallerID implements gateway.StandIn.
func (d *proxy) CallerID(id string) string {
	if id == d.o.Name {
		return d.stem
	}
	return strings.TrimPrefix(id, d.o.Name+"/")
}

// RecentBatch implements gateway.StandIn.
func (d *proxy) RecentBatch() uint64 { return private.Of(d.key.Client()).RecentBatch() }

// Consult implements gateway.StandIn.
func (d *proxy) Consult(ctx context.Context) error {
	return explainWrite(d.ask(ctx, func(client *pbftclient.Client) error {
		_, err := private.Of(client).Survey(ctx, d.o.Name)
		return err
	}))
}

// checkClient returns a gRPC status unless the proxy can act for a caller's client id.
func (d *proxy) checkClient(client string) error {
	if request.IsAutomatic(client) && !strings.HasPrefix(client, d.stem) {
		return status.Errorf(codes.InvalidArgument, "client %s was not chosen by a proxy with the name %q, so its request "+
			"would be a new one here: retry it at a proxy with the same name as the first", client, d.o.Name)
	}

	id := d.ClientID(client)
	if err := request.CheckClient(id); err != nil {
		return status.Errorf(codes.InvalidArgument, "client %q is %q in the cluster: %v", client, id, err)
	}
	return nil
}

// OpenCounter implements gateway.StandIn.
func (d *proxy) OpenCounter(ctx context.Context) (counter gateway.Counter, err error) {
	err = d.ask(ctx, func(client *pbftclient.Client) (err error) {
		counter, err = d.openCounter(ctx, client)
		return err
	})
	return counter, err
}

func (d *proxy) openCounter(ctx context.Context, client *pbftclient.Client) (gateway.Counter, error) {
	prefix := d.o.Name + "/" + d.stem
	claimed, release, err := client.Claim(ctx, prefix)
	switch {
	case errors.Is(err, pbftclient.ErrNotSent), errors.As(err, new(*pbftclient.RefusedError)):
		return gateway.Counter{}, explainWrite(err)
	case err != nil: // The name is too long for such an id, or the replicas are too old for claims.
		return d.sharedCounter(ctx, client)
	}

	// The quota must be checked in advance. A request that was refused for it could not be sent again under another id,
	// because a faulty replica might keep it until the quota has room.
	found, err := private.Of(client).Survey(ctx, claimed.ID())
	if err != nil {
		release()
		return gateway.Counter{}, explainWrite(err)
	}

	// The proxies with lower ranks may be about to use their ids for the first time too.
	suffix := strings.TrimPrefix(claimed.ID(), prefix)
	rank, _ := strconv.ParseUint(suffix, 10, 64) // Claim has appended this number.
	affordable := found.Next > 0 || found.SpareIDs > rank+1
	if !affordable || rank >= request.MaxAutomaticIDs {
		release()
		return d.sharedCounter(ctx, client)
	}

	// Every request borrows the id. Holding it here spares a lone one from opening and closing it at all replicas.
	_, giveBack, err := d.borrow(client, d.stem+suffix)
	if err != nil {
		release()
		return gateway.Counter{}, err
	}

	return gateway.Counter{
		Client:  d.stem + suffix,
		Session: private.Of(claimed).Number(),
		Next:    found.Next,
		Since:   found.Executed,
		Span:    uint64(d.o.Config.ClientWindow / 2),
		Release: func() {
			giveBack()
			release()
		},
	}, nil
}

// sharedCounter returns the counter whose numbers the replicas reserve.
func (d *proxy) sharedCounter(ctx context.Context, client *pbftclient.Client) (gateway.Counter, error) {
	found, err := private.Of(client).Survey(ctx, d.o.Name)
	if err != nil {
		return gateway.Counter{}, explainWrite(err)
	}

	reserve := func(ctx context.Context) (uint64, error) {
		var id pbftclient.RequestID
		err := d.askSession(ctx, d.stem, func(s session) (err error) {
			id, err = s.Prepare(ctx)
			return err
		})
		return id.Number, explainWrite(err)
	}

	// Every voter offers a number of its own, so each reservation uses up that many.
	span := max(d.o.Config.ClientWindow/(sharers*d.voters().Len()), 1)
	return gateway.Counter{Client: d.stem, Since: found.Executed, Span: uint64(span), Reserve: reserve}, nil
}

// Prospects implements gateway.StandIn.
func (d *proxy) Prospects(ctx context.Context, client string) (next uint64, refused bool) {
	if d.checkClient(client) != nil {
		return 0, true
	}

	ctx, cancel := context.WithTimeout(ctx, prospectsTime)
	defer cancel()
	id := d.ClientID(client)
	found, err := private.Of(d.key.Client()).Survey(ctx, id)
	if err != nil {
		return 0, errors.As(err, new(*pbftclient.RefusedError))
	}

	needsID := found.Next == 0 && id != request.OwnerOf(id)
	return found.Next, found.ReadOnly || (needsID && found.SpareIDs == 0)
}
