//go:build linux

package faults

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

const (
	prefix  = "key/"
	callers = 6
	// pace is the pause between two calls of one caller. It keeps a history short while a replica restarts.
	pace = 2 * time.Millisecond
)

func nameOf(key int) string { return prefix + strconv.Itoa(key) }

func keyOf(kv *mvccpb.KeyValue) int {
	key, _ := strconv.Atoi(strings.TrimPrefix(string(kv.GetKey()), prefix)) // A wrong name fails the comparison later.
	return key
}

func entryOf(kv *mvccpb.KeyValue) entry {
	return entry{string(kv.GetValue()), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion()}
}

// isOutage reports whether err is one that etcd's clients expect while the service is unavailable.
func isOutage(err error) bool {
	if e, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		return e.Code() == codes.Unavailable
	}
	return status.Code(err) == codes.Unavailable
}

// A history is a load that records its calls, and the events of several watches.
type history struct {
	t        *testing.T
	client   *clientv3.Client // client uses all proxies.
	began    time.Time
	answered atomic.Int64
	stopped  atomic.Bool
	callers  sync.WaitGroup
	watchers []*watcher

	mu         sync.Mutex
	operations []porcupine.Operation
}

func startHistory(t *testing.T, endpoints []string) load {
	h := &history{t: t, client: cluster.Client(t, endpoints...), began: time.Now()}
	for _, endpoint := range endpoints { // These watches must resume by themselves if their proxy restarts.
		client := cluster.Client(t, endpoint)
		h.watchers = append(h.watchers, watch(t, client, allKeys, 2), watch(t, client, 0, 2))
	}
	for id := range callers {
		client := cluster.Client(t, endpoints[id%len(endpoints)])
		h.callers.Go(func() { h.run(client, id) })
	}
	t.Cleanup(h.stop)
	return h
}

func (h *history) stop() {
	h.stopped.Store(true)
	h.callers.Wait()
}

func (h *history) run(client *clientv3.Client, id int) {
	random := rand.New(rand.NewPCG(*seed, uint64(id)))
	var known [keyCount]int64
	for i := 0; !h.stopped.Load(); i++ {
		c := call{
			kind: []kind{get, get, list, list, put, put, remove, swap, swap}[random.IntN(9)],
			key:  random.IntN(keyCount), value: fmt.Sprint(id, "/", i),
		}
		c.expected = known[c.key]
		a := h.record(client, id, c)
		known[c.key] = a.seen[c.key].mod
		if a.changed && c.kind != remove {
			known[c.key] = a.revision
		}
		time.Sleep(pace)
	}
}

func (h *history) record(client *clientv3.Client, id int, c call) answer {
	ctx, cancel := context.WithTimeout(h.t.Context(), cluster.Patience)
	defer cancel()
	o := porcupine.Operation{ClientId: id, Input: c, Call: int64(time.Since(h.began))}
	a, err := perform(ctx, client, c)
	o.Return = int64(time.Since(h.began))
	if err != nil {
		if !isOutage(err) && h.t.Context().Err() == nil {
			h.t.Errorf("%+v: %v", c, err)
		}
		a, o.Return = answer{unknown: true}, math.MaxInt64
		if c.kind == get || c.kind == list { // A read without an answer says nothing.
			return a
		}
	} else {
		h.answered.Add(1)
	}
	o.Output = a
	h.mu.Lock()
	defer h.mu.Unlock()
	h.operations = append(h.operations, o)
	return a
}

func perform(ctx context.Context, client *clientv3.Client, c call) (a answer, err error) {
	name, next := nameOf(c.key), nameOf((c.key+1)%keyCount)
	r, err := client.Do(ctx, map[kind]clientv3.Op{
		get:    clientv3.OpGet(name),
		list:   clientv3.OpGet(prefix, clientv3.WithPrefix()),
		put:    clientv3.OpPut(name, c.value, clientv3.WithPrevKV()),
		remove: clientv3.OpDelete(name, clientv3.WithPrevKV()),
		swap: clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(name), "=", c.expected)},
			[]clientv3.Op{clientv3.OpGet(name), clientv3.OpPut(name, c.value), clientv3.OpPut(next, c.value)},
			[]clientv3.Op{clientv3.OpGet(name)}),
	}[c.kind])
	if err != nil {
		return a, err
	}
	var seen []*mvccpb.KeyValue
	switch c.kind {
	case get, list:
		a.revision, seen = r.Get().Header.Revision, r.Get().Kvs
	case put:
		a.revision, a.changed = r.Put().Header.Revision, true
		a.seen[c.key] = entryOf(r.Put().PrevKv)
	case remove:
		a.revision, a.changed, seen = r.Del().Header.Revision, r.Del().Deleted > 0, r.Del().PrevKvs
	case swap:
		a.revision, a.changed = r.Txn().Header.Revision, r.Txn().Succeeded
		seen = r.Txn().Responses[0].GetResponseRange().GetKvs()
	}
	for _, kv := range seen {
		a.seen[keyOf(kv)] = entryOf(kv)
	}
	return a, nil
}

// progress waits for more answers. It also starts a watch from the beginning, which must catch up during the fault.
func (h *history) progress() {
	h.t.Helper()
	h.watchers = append(h.watchers, watch(h.t, h.client, allKeys, 2))
	awaitMore(h.t, &h.answered, callsPerFault)
}

func (h *history) verify() {
	t := h.t
	h.stop()
	last := answer{unknown: true}
	for i := 0; last.unknown && !t.Failed(); i++ { // Every watch includes key 0, so this is its last event.
		last = h.record(h.client, callers, call{kind: put, value: fmt.Sprint("last/", i)})
	}
	if result := porcupine.CheckOperationsTimeout(model, h.operations, cluster.Patience); result != porcupine.Ok {
		t.Fatalf("the history of %d calls is not linearizable (%s)", len(h.operations), result)
	}
	all := watch(t, h.client, allKeys, 2).eventsUpTo(t, last.revision)
	if err := checkEvents(h.operations, all, last.revision); err != nil {
		t.Fatal(err)
	}
	for i, w := range h.watchers {
		want := slices.DeleteFunc(slices.Clone(all), func(e event) bool { return w.key != allKeys && e.key != w.key })
		if got := w.eventsUpTo(t, last.revision); !slices.Equal(got, want) {
			t.Errorf("watch %d got %d events that differ from the %d of the history", i, len(got), len(want))
		}
	}
	t.Logf("%d calls (%d with an unknown outcome), %d events, %d watches",
		len(h.operations), len(h.operations)-int(h.answered.Load()), len(all), len(h.watchers))
}

// allKeys stands for the whole prefix in place of a key.
const allKeys = -1

// A watcher records the events of one watch.
type watcher struct {
	key int

	mu     sync.Mutex
	events []event
	err    error
}

func watch(t *testing.T, client *clientv3.Client, key int, from int64) *watcher {
	w := &watcher{key: key}
	name, options := nameOf(key), []clientv3.OpOption{clientv3.WithRev(from), clientv3.WithPrevKV()}
	if key == allKeys {
		name, options = prefix, append(options, clientv3.WithPrefix())
	}
	go func() { // It ends with the test's context.
		for r := range client.Watch(t.Context(), name, options...) {
			w.add(r)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.err = errors.Join(w.err, errors.New("the watch has ended"))
	}()
	return w
}

func (w *watcher) add(r clientv3.WatchResponse) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = errors.Join(w.err, r.Err())
	if n := len(w.events); n > 0 && len(r.Events) > 0 && w.events[n-1].now.mod == r.Events[0].Kv.ModRevision {
		w.err = errors.Join(w.err, fmt.Errorf("revision %d is in two responses", w.events[n-1].now.mod))
	}
	for _, e := range r.Events {
		w.events = append(w.events, event{keyOf(e.Kv), entryOf(e.Kv), entryOf(e.PrevKv)})
	}
}

// eventsUpTo waits for the events up to a revision. It leaves out later ones, which calls with an unknown outcome may
// still cause.
func (w *watcher) eventsUpTo(t *testing.T, revision int64) (events []event) {
	t.Helper()
	cluster.Await(t, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.err != nil {
			t.Fatal(w.err)
		}
		if len(w.events) == 0 || w.events[len(w.events)-1].now.mod < revision {
			return fmt.Errorf("a watch has %d events, but none of revision %d", len(w.events), revision)
		}
		events = slices.DeleteFunc(slices.Clone(w.events), func(e event) bool { return e.now.mod > revision })
		return nil
	})
	return events
}
