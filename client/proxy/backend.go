package proxy

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/wire"
)

// This file answers the gateway's queries, and converts the cluster's errors for callers.

// A session is a session in the cluster, together with its client.
type session struct {
	*pbftclient.Session
	client *pbftclient.Client
}

// borrow returns the cluster session for a caller's client id. Callers may use any number of ids, so a session lasts
// only while it is in use. The error is a gRPC status.
func (d *proxy) borrow(client *pbftclient.Client, id string) (s session, release func(), err error) {
	if err := d.checkClient(id); err != nil {
		return s, nil, err
	}

	s.client = client
	s.Session, release, err = client.Borrow(d.ClientID(id))
	if err != nil {
		return s, nil, unavailable(err.Error())
	}
	return s, release, nil
}

// askSession is like ask, for a call in the session of a caller's client id.
func (d *proxy) askSession(ctx context.Context, id string, call func(session) error) error {
	return d.ask(ctx, func(client *pbftclient.Client) error {
		s, release, err := d.borrow(client, id)
		if err != nil {
			return err
		}
		defer release()
		return call(s)
	})
}

// unavailable returns the status for a failure that will pass.
func unavailable(text string) error {
	delay := &errdetails.RetryInfo{RetryDelay: durationpb.New(time.Second)}
	s, _ := status.New(codes.Unavailable, text).WithDetails(delay) // This type can always be encoded.
	return s.Err()
}

// explain converts a refusal by the cluster to a gRPC status that gives the reason. It returns other errors unchanged.
func explain(err error) error { return explainAs(denialCode(err), err) }

// explainWrite is like explain. A write without its right counts as unauthenticated, as released clients expect.
func explainWrite(err error) error { return explainAs(codes.Unauthenticated, err) }

// explainAs is like explain, with the given code for a refusal that concerns the key.
func explainAs(denial codes.Code, err error) error {
	refused, ok := errors.AsType[*pbftclient.RefusedError](err)
	if !ok {
		return err
	}

	code := codes.InvalidArgument
	if refused.Reason == "UNAUTHENTICATED" {
		code = denial
	}
	return status.Error(code, "the cluster refuses this proxy's request: "+refused.Message)
}

// denialCode returns the code with which a replica denies a read. The client's own errors have one reason for both an
// unknown key and a missing right.
func denialCode(err error) codes.Code {
	if request.LacksRightToRead(err) {
		return codes.PermissionDenied
	}
	return codes.Unauthenticated
}

func (d *proxy) Info() wire.ServerInfo {
	c := d.o.Config
	return wire.ServerInfo{
		Replicas: 1, Cluster: c.ClusterID, ClientWindow: uint64(c.ClientWindow),
		MaxGroup: request.MaxGroup, MaxGroupBytes: request.MaxGroupBytes,
		MaxOperationBytes: c.MaxOperationBytes(), Normal: true, Reads: true,
		View: d.view.Load(),
	}
}

// FetchReplies implements gateway.Backend. The gateway asks a proxy for outcomes through Lookup.
func (d *proxy) FetchReplies(string, uint64, uint64) {}

func (d *proxy) Lookup(ctx context.Context, client string,
	named, number uint64) (view, real uint64, r request.Result, err error) {
	var o pbftclient.Outcome
	err = d.askSession(ctx, client, func(s session) (err error) {
		o, err = s.Outcome(ctx, number)
		return err
	})

	switch {
	case errors.Is(err, pbftclient.ErrExpired), o.Lost:
		return 0, named, request.Result{Number: number, Status: request.StatusExpired}, nil
	case err != nil:
		return 0, 0, r, explain(err)
	case !o.Executed:
		return 0, named, request.Result{Number: number, Status: request.StatusNotExecuted}, nil
	case named != 0 && o.Session != named:
		return 0, named, request.Result{N: o.N, Number: number, Status: request.StatusRejected}, nil
	}
	return 0, o.Session, request.Result{
		N: o.N, Number: number, Status: request.StatusOK, Value: o.Value, Tombstone: o.Gone, Digest: o.Digest, Size: o.Size,
	}, nil
}

// Configuration implements gateway.Backend. Clients of a proxy need not follow configuration changes, because the proxy
// does that for them.
func (d *proxy) Configuration(context.Context) (*pbftv1.GetConfigurationResponse, error) {
	return nil, d.Unserved("the configuration")
}

// AnswerReads implements gateway.Backend. To its clients, the proxy is a cluster of one replica.
func (d *proxy) AnswerReads(_ int, _ string, ops [][]byte, answer func(i int, epoch uint64, result []byte, ok bool)) {
	for i, op := range ops {
		select {
		case d.places <- struct{}{}:
		default:
			answer(i, 0, nil, false)
			continue
		}
		d.orders.Go(func() {
			ctx, cancel := context.WithTimeout(d.ctx, readTimeout)
			defer cancel()

			result, ok := d.TryRead(ctx, op)
			answer(i, 0, result, ok)
			<-d.places
		})
	}
}

// readTimeout is how long the proxy waits for the replicas on behalf of a read from a stream, which has no deadline.
const readTimeout = 10 * time.Second

// TryRead implements gateway.StandIn. If the read fails, it is ordered instead, which reports any error.
func (d *proxy) TryRead(ctx context.Context, op []byte) (result []byte, ok bool) {
	if d.key.Changing() != nil {
		return nil, false
	}

	r, ok, _ := d.key.Client().TryRead(ctx, op)
	return r.Value, ok
}

// Rules implements gateway.StandIn.
func (d *proxy) Rules() (version, epoch uint64) { return private.Of(d.key.Client()).Rules() }

// Application implements gateway.StandIn.
func (d *proxy) Application() string { return private.Of(d.key.Client()).KnownApplication() }

// Receipt implements gateway.Backend.
func (d *proxy) Receipt(context.Context, string, string, uint64) (*pbftv1.Receipt, request.Result, error) {
	return nil, request.Result{}, d.Unserved("receipts")
}

func (d *proxy) ClientInfo(ctx context.Context, client string) (low, next, last uint64, err error) {
	err = d.askSession(ctx, client, func(s session) (err error) {
		next, err = s.NextNumber(ctx)
		last = private.Of(s.client).RecentBatch()
		return err
	})
	return next - min(next, uint64(d.o.Config.ClientWindow)), next, last, explain(err)
}

// Unserved returns the error for something that only a replica can provide. Retrying does not help.
func (d *proxy) Unserved(what string) error {
	return status.Errorf(codes.Unimplemented, "this is a proxy (pbft serve), which does not serve %s: ask a replica, "+
		"or use the pbft command; there, client 7 of this proxy is %q", what, d.o.Name+"/7")
}

func (d *proxy) Status(context.Context) (*pbftv1.GetStatusResponse, error) {
	refusal := d.Unserved("the status")
	if cmp.Or(d.Application(), d.o.Config.StateMachine) == rules.ProgramApp {
		return nil, privateapi.WithApplication(refusal, rules.ProgramApp)
	}
	return nil, refusal
}

func (d *proxy) Dump(context.Context, uint64, int) (*pbftv1.DumpResponse, error) {
	return nil, d.Unserved("the history")
}

func (d *proxy) PrepareBackup(context.Context, uint64) (*pbftv1.PrepareBackupResponse, error) {
	return nil, d.Unserved("backups")
}

func (d *proxy) ReadBackup(context.Context, uint64, uint32, func([]byte) error) error {
	return d.Unserved("backups")
}
