package etcdproxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// The proxy fails a call after waiting for the cluster for callTimeouts times view_change_timeout, or for minTimeout
	// if that is longer. A caller's own deadline may be earlier.
	minTimeout   = 30 * time.Second
	callTimeouts = 8
	// connectInterval is how long a new proxy waits for the cluster before it reports an outage, and tries again.
	connectInterval = 10 * time.Second
)

var (
	statusOp = (&op.Op{Kind: op.KindStatus}).Encode()

	errOtherApplication = errors.New("the cluster does not run the etcd application")
	errResultGone       = errors.New("the operation was executed, but the replicas no longer have its result")
)

// A store executes operations on the cluster. It is safe for concurrent use. All callers share one session, so their
// requests are signed and sent together.
type store struct {
	key *door.Keeper

	quorum  *quorum
	config  *config.Config
	log     *slog.Logger
	timeout time.Duration
	pending limit // pending counts the bytes of the operations in progress that have no lane.
	long    limit // long counts the long reads in progress.

	dismisser *ingress.Dismisser
	disks     *door.DiskWatch

	small, medium, large *lane
	probed               atomic.Pointer[op.Result] // probed is the status that the latest successful probe returned.
	reported             atomic.Int64              // reported is the highest revision that the proxy has reported.
	compactions          atomic.Int64              // compactions counts this proxy's attempts to compact the store.

	rewind func(revision, reported int64) // rewind is feed.rewind, or nil if there is no feed.

	life  context.Context //nolint:containedctx // it ends the operations that outlast their callers
	close context.CancelFunc

	maxBytes     int                       // maxBytes limits the size of an operation.
	extended     atomic.Bool               // extended is set once the cluster is known to accept extended operations.
	undatedUntil atomic.Pointer[time.Time] // undatedUntil is when changeLease will next try to send its time.
}

func newStore(o Options) *store {
	timeout := max(minTimeout, callTimeouts*o.Config.ViewChangeTimeout)
	delay := min(o.Config.ViewChangeTimeout/4, time.Second)
	life, end := context.WithCancel(context.Background())

	return &store{
		key: door.NewKeeper(o.Client, o.Name, o.Succession, o.Logger),

		quorum:  newQuorum(),
		config:  o.Config,
		log:     o.Logger,
		timeout: timeout,
		pending: limit{max: maxPendingBytes},
		long:    limit{max: maxLongReads},

		dismisser: ingress.NewDismisser(o.Logger),
		disks:     door.NewDiskWatch(life),

		small:  newLane(delay),
		medium: newLane(delay),
		large:  newLane(delay),

		life:     life,
		close:    end,
		maxBytes: o.requestBytes(),
	}
}

// noteReported raises s.reported to the given revision, so that no later serializable read or new watch goes back
// before what a caller has seen.
func (s *store) noteReported(revision int64) {
	for {
		seen := s.reported.Load()
		if revision <= seen || s.reported.CompareAndSwap(seen, revision) {
			return
		}
	}
}

// CheckApplication returns an error unless name, the cluster's state_machine, is the application that the proxy needs.
func CheckApplication(name string) error {
	if name == Application {
		return nil
	}
	return fmt.Errorf("etcd's API needs state_machine: %[1]s, but this cluster runs %[2]q, and a cluster cannot change "+
		`its application; create another one with "pbftd init --app %[1]s DIR"`, Application, name)
}

// connect waits until the proxy has a client id that the cluster accepts. It returns nil if ctx ends first.
func (s *store) connect(ctx context.Context, readOnly bool) error {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, connectInterval)
		// Only an ordered request shows whether the grant has a client id to spare. It also lets any later read that has to
		// be ordered use this id, instead of taking up another one.
		r, err := s.exchange(attempt, statusOp, false)
		servesOnlyReads := readOnly && request.Lacks(err, request.RightSubmit)
		if servesOnlyReads || api.IsLowDisk(err) {
			r, err = s.exchange(attempt, statusOp, true)
		}
		cancel()

		switch {
		case errors.Is(err, door.ErrChangingKey):
			s.key.AwaitChange(ctx)
		case errors.Is(err, errOtherApplication), isRejection(err):
			return err
		case err == nil:
			s.learnRules(ctx)
			s.record(ctx, r, nil)
			return nil
		case ctx.Err() == nil:
			s.record(ctx, nil, err)
			wait.Sleep(ctx, probeInterval)
		}
	}
	return nil
}

// do executes o, without ordering it if it changes nothing. The error is a gRPC status. If the application rejects the
// operation, that is returned as an error too, together with the result.
func (s *store) do(ctx context.Context, o *op.Op) (*op.Result, error) {
	extensible := o.Kind == op.KindRequest || o.Kind == op.KindPage || o.Kind == op.KindEvents
	o.Extended = extensible && s.extended.Load()
	if e := o.Validate(); e != op.OK {
		return nil, statusOf(e)
	}

	r, err := s.try(ctx, o)
	if err != nil {
		return nil, err
	}
	return r, statusOf(r.Error)
}

// failedWith reports whether the application has rejected an operation with e. r is nil if there was no answer.
func failedWith(r *op.Result, e op.Error) bool { return r != nil && r.Error == e }

// try is like do, but leaves an error from the application in the result instead of returning it.
func (s *store) try(ctx context.Context, o *op.Op) (*op.Result, error) {
	encoded := o.Encode()
	if len(encoded) > s.maxBytes {
		return nil, rpctypes.ErrGRPCRequestTooLarge
	}

	l := s.laneFor(o, len(encoded))
	if l == nil {
		size := pendingOverhead + len(encoded)
		if !s.pending.take(size) {
			return nil, rpctypes.ErrGRPCRequestTooManyRequests
		}
		defer s.pending.release(size)
		return s.send(ctx, o, encoded)
	}

	size := writeOverhead + len(encoded)
	load, err := l.enter(ctx, size)
	if err != nil {
		return nil, err
	}
	if l == s.large {
		// The bytes occupy the uplink even if the caller gives up.
		var release func()
		ctx, release = s.untilDismissed(door.CallOf(ctx).Into(s.outlast(ctx)))
		defer release()
	}

	began := time.Now()
	r, err := s.send(ctx, o, encoded)
	took := time.Since(began)
	answered := err == nil
	timedOut := !answered && took >= s.timeout
	l.leave(size, load, took, answered, timedOut)

	// Even a compaction without an answer may have been executed.
	if o.Kind == op.KindCompact {
		s.compactions.Add(1)
	}
	return r, err
}

// laneFor returns the lane for an operation of the given size, or nil if it need not wait.
func (s *store) laneFor(o *op.Op, size int) *lane {
	switch {
	case size > mediumWrite:
		return s.large
	case isRepeatable(o): // Ordinary reads and keep-alives never wait.
		return nil
	case size > smallWrite:
		return s.medium
	}
	return s.small
}

// isRepeatable reports whether executing o twice does no harm.
func isRepeatable(o *op.Op) bool {
	return o.ReadOnly() || o.LooksUpLeases() || o.Kind == op.KindKeepAlive
}

// send sends an operation until it has a result, or until another attempt would be unsafe or too late.
func (s *store) send(ctx context.Context, o *op.Op, encoded []byte) (*op.Result, error) {
	// The services for locks and elections delete the key of a call that has ended. If that deletion waited here until
	// the cluster is back, it would release the lock that the caller has taken through another proxy in the meantime.
	if err := s.cutOff(); err != nil && !isRepeatable(o) {
		return nil, err
	}

	if deadline, ok := ctx.Deadline(); !ok || time.Until(deadline) > s.timeout {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.timeout, rpctypes.ErrGRPCTimeout)
		defer cancel()
	}

	if r := s.readSerializable(ctx, encoded); r != nil {
		return r, nil
	}

	var logged *door.Call
	if !isRepeatable(o) {
		logged = door.CallOf(ctx)
	}

	for {
		r, err := s.exchangeFor(ctx, logged, encoded, o.ReadOnly() || o.LooksUpLeases())
		if err == nil && r.Error != op.ErrAgain {
			return r, nil
		}
		if err != nil && !mayResend(o, err) {
			return nil, explain(ctx, err)
		}
	}
}

// mayResend reports whether o should be sent as a new request after an exchange has failed with err.
func mayResend(o *op.Op, err error) bool {
	outcomeLost := errors.Is(err, errResultGone) || errors.Is(err, pbftclient.ErrExpired)
	return outcomeLost && isRepeatable(o)
}

// exchange sends an encoded operation to the cluster once, and decodes its result.
func (s *store) exchange(ctx context.Context, encoded []byte, readOnly bool) (*op.Result, error) {
	return s.exchangeFor(ctx, nil, encoded, readOnly)
}

// exchangeFor is like exchange. It names the request in the line of a call, unless that is nil.
func (s *store) exchangeFor(ctx context.Context, logged *door.Call, encoded []byte, readOnly bool) (*op.Result, error) {
	if err := s.key.Changing(); err != nil {
		return nil, err
	}

	client := s.key.Client()
	r, err := s.exchangeWith(ctx, client, logged, encoded, readOnly)
	problem := s.key.Blame(ctx, client, err)
	switch {
	case problem == nil:
		return r, err
	case readOnly, isRejection(err), errors.Is(err, pbftclient.ErrNotSent):
		return nil, problem
	}
	return nil, fmt.Errorf("%w; this write may have been executed", problem)
}

func (s *store) exchangeWith(
	ctx context.Context, client *pbftclient.Client, logged *door.Call, encoded []byte, readOnly bool,
) (*op.Result, error) {
	reported := s.reported.Load()
	call := func(ctx context.Context, op []byte) (pbftclient.Result, error) { return s.submit(ctx, client, op) }
	if readOnly {
		call = client.Read
	}
	r, err := call(ctx, encoded)
	if unknown, ok := errors.AsType[*pbftclient.UnknownError](err); ok {
		logged.NoteWrite(door.Write{Client: unknown.Client, Number: unknown.Number})
	}
	if err != nil {
		return nil, err
	}

	write := door.Write{Client: r.Client, Number: r.Number}
	defer func() { logged.NoteWrite(write) }()
	if r.Gone {
		return nil, errResultGone
	}
	result, err := decode(r.Value)
	if err == nil {
		write.Revision = result.Revision
	}

	// A write or a status follows everything that was reported before it, unless the cluster has lost that.
	isCurrent := err == nil && result.Revision > 0 && (!readOnly || result.Kind == op.KindStatus)
	if isCurrent && result.Revision < reported && s.rewind != nil {
		s.rewind(result.Revision, reported)
	}
	return result, err
}

// submit is like client.Submit, but does not wait for low disks to have room again.
func (s *store) submit(ctx context.Context, client *pbftclient.Client, encoded []byte) (pbftclient.Result, error) {
	if err := s.disks.Err(); err != nil {
		return pbftclient.Result{}, err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	accepted := s.disks.WhileAccepted()
	stop := context.AfterFunc(accepted, cancel)
	defer stop()

	r, err := client.Submit(ctx, encoded)
	if cause := context.Cause(accepted); err != nil && api.IsLowDisk(cause) {
		return r, fmt.Errorf("%w; this write may have been executed", cause)
	}
	return r, err
}

func decode(value []byte) (*op.Result, error) {
	r, err := op.DecodeResult(value)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errOtherApplication, err)
	}
	return r, nil
}

// status returns the state of the store. Its revision covers every write that was answered before the call.
func (s *store) status(ctx context.Context) (*op.Result, error) {
	return s.do(ctx, &op.Op{Kind: op.KindStatus})
}

// readAt executes a read as of the end of a batch, which needs only f+1 replicas. If *batch is 0, or if the replicas
// do not answer for that batch in time, for example because they have restarted since, it reads the latest state
// instead. It then sets *batch to 0 for the caller's further reads, because on a slow link each abandoned attempt
// would delay the next one.
func (s *store) readAt(ctx context.Context, batch *uint64, o *op.Op) (*op.Result, error) {
	if *batch > 0 {
		attempt, cancel := context.WithTimeout(ctx, s.config.ViewChangeTimeout)
		defer cancel()
		if snapshot, err := s.key.Client().ReadAt(attempt, *batch, o.Encode()); err == nil {
			return decode(snapshot.Value)
		}
		*batch = 0
	}
	return s.readLatest(ctx, o)
}
