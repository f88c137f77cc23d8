package door

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

const (
	// changeTime is how long after the loss of its key a proxy tells its callers to come back.
	changeTime = 10 * time.Second
	// watchfulInterval takes the place of keyInterval at a proxy that can change its key, so that an idle one is ready
	// again before its callers come.
	watchfulInterval = time.Second
	// checkPause is the least time between two checks, which any caller can provoke with a call that lacks a right.
	checkPause = 20 * time.Millisecond
)

// ErrChangingKey is the reason why a proxy cannot serve for a moment. It says nothing about any earlier attempt.
var ErrChangingKey = errors.New("the cluster no longer accepts this proxy's key, so it is looking for another")

// A Keeper holds a proxy's client of the cluster, and replaces it when the cluster has replaced the proxy's key. The
// proxy's ports, connections and name stay as they are. A Keeper is safe for concurrent use.
//
// Only a quorum can make it give up a key, and only a quorum can make it take another, so faulty replicas can do
// neither.
type Keeper struct {
	name       string
	succession *Succession // succession is nil if the key cannot change.
	log        *slog.Logger
	onMove     func(context.Context, keys.Signer)

	client  atomic.Pointer[pbftclient.Client]
	refusal atomic.Pointer[keyRefusal] // refusal is nil unless a quorum refuses the key.
	doubted wait.Bell                  // doubted asks for a check.
	refused wait.Bell                  // refused begins the search for the next key.

	// mu orders the changes of client and refusal, and guards the fields below.
	mu       sync.Mutex
	key      keys.Signer
	accepted time.Time     // accepted is when the cluster was last known to accept the key, or zero if it never was.
	checked  chan struct{} // checked is closed when the next check to begin has ended.
	closing  sync.WaitGroup
}

// A keyRefusal describes a period in which the cluster refuses the key.
type keyRefusal struct {
	err *pbftclient.RefusedError
	// patience is when callers stop being told to come back. It is zero until the key files have been tried.
	patience time.Time
}

func (r *keyRefusal) lasts() bool { return !r.patience.IsZero() && !time.Now().Before(r.patience) }

// NewKeeper returns a Keeper for a client whose key was granted to the given name. succession may be nil.
func NewKeeper(client *pbftclient.Client, name string, succession *Succession, log *slog.Logger) *Keeper {
	k := &Keeper{
		name: name, succession: succession, log: log, onMove: func(context.Context, keys.Signer) {},
		doubted: wait.NewBell(), refused: wait.NewBell(), checked: make(chan struct{}),
	}
	k.client.Store(client)
	if succession != nil {
		k.key = succession.Options.Signer
	}
	return k
}

// OnMove sets a function to call with each new key, before callers are served again. It must precede Run.
func (k *Keeper) OnMove(f func(context.Context, keys.Signer)) { k.onMove = f }

// Client returns the present client. When it is replaced, it is closed, which ends its calls.
func (k *Keeper) Client() *pbftclient.Client { return k.client.Load() }

// Problem returns nil unless the cluster refuses the key. The error is then ErrChangingKey, or a
// *pbftclient.RefusedError if no other key has been accepted in time.
func (k *Keeper) Problem() error {
	switch r := k.refusal.Load(); {
	case r == nil:
		return nil
	case r.lasts():
		return r.err
	}
	return ErrChangingKey
}

// Unready is like Problem, for a probe. Its error always has the cluster's reason.
func (k *Keeper) Unready() error {
	switch r := k.refusal.Load(); {
	case r == nil:
		return nil
	case r.lasts():
		return fmt.Errorf("the cluster refuses this proxy's key: %s", r.err.Message)
	default:
		return fmt.Errorf("the cluster refuses this proxy's key, so it is looking for another: %s", r.err.Message)
	}
}

// Changing returns ErrChangingKey if that is the problem, and otherwise nil.
func (k *Keeper) Changing() error {
	if err := k.Problem(); errors.Is(err, ErrChangingKey) {
		return err
	}
	return nil
}

// Blame returns the problem with the key that has made a call of a client fail with err, or nil if there is another
// reason. The cluster refuses a key in the same way as a call that lacks a right, so Blame may have to ask it.
func (k *Keeper) Blame(ctx context.Context, client *pbftclient.Client, err error) error {
	if err == nil || k.succession == nil {
		return nil
	}

	denied := isDenial(err)
	suspicious := denied || errors.Is(err, pbftclient.ErrOutcomeUnknown)
	if suspicious && ctx.Err() == nil && client == k.Client() && k.refusal.Load() == nil {
		k.awaitCheck(ctx)
	}

	// The problem is read first, because it ends only after the client has been replaced.
	problem := k.Problem()
	switch {
	case client != k.Client(), errors.Is(problem, ErrChangingKey):
		return ErrChangingKey
	case denied:
		return problem
	}
	return nil
}

func isDenial(err error) bool {
	if refused, ok := errors.AsType[*pbftclient.RefusedError](err); ok {
		return refused.Reason == "UNAUTHENTICATED"
	}
	code := status.Code(err)
	return code == codes.Unauthenticated || code == codes.PermissionDenied || errors.Is(err, membership.ErrDenied)
}

// awaitCheck waits for a check that begins after the call. Concurrent callers share it.
func (k *Keeper) awaitCheck(ctx context.Context) {
	k.mu.Lock()
	checked := k.checked
	k.mu.Unlock()

	k.doubted.Ring()
	select {
	case <-checked:
	case <-ctx.Done():
	}
}

// AwaitChange waits while the key is changing, and reports whether the proxy has a key that the cluster accepts.
func (k *Keeper) AwaitChange(ctx context.Context) bool {
	for k.Changing() != nil && wait.Sleep(ctx, checkPause) {
		continue
	}
	return ctx.Err() == nil && k.Problem() == nil
}

// Run checks the key and the configuration file with m until ctx ends, and then closes any client that it has made. It
// polls the cluster instead of relying on callers, because a load balancer sends none to a proxy that is not ready.
func (k *Keeper) Run(ctx context.Context, m *Monitor) {
	first := k.Client()
	var background sync.WaitGroup
	background.Go(func() { m.watchFile(ctx) })
	interval := keyInterval
	if k.succession != nil {
		background.Go(func() { k.search(ctx) })
		interval = watchfulInterval
	}

	for ctx.Err() == nil {
		k.check(ctx, m)
		wait.Sleep(ctx, checkPause)
		select {
		case <-time.After(interval - checkPause):
		case <-k.doubted:
		case <-ctx.Done():
		}
	}

	background.Wait()
	k.mu.Lock()
	close(k.checked) // No further check will come.
	k.mu.Unlock()

	if last := k.Client(); last != first {
		_ = last.Close() // This never fails.
	}
	k.closing.Wait()
}

func (k *Keeper) check(ctx context.Context, m *Monitor) {
	k.mu.Lock()
	defer close(k.checked)
	k.checked = make(chan struct{})
	k.mu.Unlock()

	began := time.Now()
	client := k.Client()
	err := m.CheckKey(ctx, k.name)

	k.mu.Lock()
	defer k.mu.Unlock()
	refused, isRefusal := errors.AsType[*pbftclient.RefusedError](err)
	switch {
	case client != k.Client(): // The answer is about an earlier key.
	case isRefusal:
		k.noteRefusal(ctx, refused)
	case err == nil:
		k.accepted = began
		k.refusal.Store(nil)
	}
}

// noteRefusal records that a quorum has refused the key. The caller holds k.mu.
func (k *Keeper) noteRefusal(ctx context.Context, refused *pbftclient.RefusedError) {
	if k.succession == nil {
		k.refusal.Store(&keyRefusal{err: refused, patience: time.Now()})
		return
	}

	r := &keyRefusal{err: k.addressOperator(refused)}
	if earlier := k.refusal.Load(); earlier != nil {
		r.patience = earlier.patience
		k.refusal.Store(r)
		return
	}

	// The time counts from the last check, unless the cluster has been out of reach since. The callers of a proxy that
	// has never worked wait only for one attempt with another key, if there is any.
	hasWorked := !k.accepted.IsZero()
	if hasWorked {
		r.patience = time.Now().Add(changeTime - min(time.Since(k.accepted), 2*watchfulInterval))
	} else if !k.succession.hasOther(k.key) {
		r.patience = time.Now()
	}
	k.refusal.Store(r)
	k.refused.Ring()
	k.log.Warn("the cluster refuses this proxy's key, so it looks for another", "files", k.succession.files(),
		"reason", refused.Message)

	// The calls in progress could otherwise wait for answers that the replicas no longer give to this key.
	if hasWorked {
		if fresh, err := k.connect(ctx, k.key); err == nil {
			k.replace(fresh)
		}
	}
}

// addressOperator rewords a refusal. The replicas' advice to sign again is for the holder of the key, not for callers.
func (k *Keeper) addressOperator(refused *pbftclient.RefusedError) *pbftclient.RefusedError {
	reason, _, _ := strings.Cut(refused.Message, phrase.KeyChanged)
	return &pbftclient.RefusedError{Reason: refused.Reason, Message: fmt.Sprintf("%s; the proxy's operator must give it "+
		"a key that is granted to %q, as in docs/keys.md#change-a-proxys-key", reason, k.name)}
}

// replace installs a client, and closes the previous one. The caller holds k.mu.
func (k *Keeper) replace(client *pbftclient.Client) {
	previous := k.client.Swap(client)
	k.closing.Go(func() { _ = previous.Close() }) // This never fails.
}
