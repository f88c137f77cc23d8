//go:build !quick

package pbftkv_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/testing/kvmodel"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

func newKV() statemachine.StateMachine { return new(kv.WithPast) }

// start starts a cluster of kv. settings holds pairs of a key and a value.
func start(t *testing.T, keys bool, settings ...string) *replicatest.Cluster {
	o := replicatest.Options{Keys: keys, Settings: map[string]string{"state_machine": "kv"}}
	for i := 0; i < len(settings); i += 2 {
		o.Settings[settings[i]] = settings[i+1]
	}
	return replicatest.StartApp(t, newKV, o)
}

// results returns the results of a call as one value.
func results(all ...any) string { return fmt.Sprintf("%q", fmt.Sprintln(all...)) }

func want(t *testing.T, got string, values ...any) {
	t.Helper()
	if wanted := results(values...); got != wanted {
		t.Errorf("got %s, want %s", got, wanted)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func TestKeysAndValuesStayAsTheyWereWritten(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		ctx, store := t.Context(), pbftkv.New(start(t, true).Client("alice"))
		keys := []string{"my", "my key", "my\xff"}
		for _, value := range []string{"", "NOT_FOUND", "ERROR no", "MISMATCH x", "\xff\x00"} {
			for _, key := range keys {
				want(t, results(store.Put(ctx, key, []byte(value))), nil)
				want(t, results(store.Get(ctx, key)), []byte(value), true, nil)
			}
		}

		var listed, entries []string
		for key, err := range store.Keys(ctx, "my") {
			listed = append(listed, results(key, []byte("\xff\x00"), err))
		}
		for entry, err := range store.Entries(ctx, "my") {
			entries = append(entries, results(entry.Key, entry.Value, err))
		}
		if len(listed) != len(keys) || !reflect.DeepEqual(listed, entries) {
			t.Errorf("the keys are %s, and the entries %s", listed, entries)
		}

		for _, key := range keys {
			want(t, results(store.Delete(ctx, key)), true, nil)
			want(t, results(store.Delete(ctx, key)), false, nil)
			want(t, results(store.Get(ctx, key)), []byte(nil), false, nil)
		}
		wantError(t, store.Put(ctx, "", []byte("my key")), "needs a key")
	})
}

func TestALockExpiresAndItsFencingNumberRises(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		ctx, store := t.Context(), pbftkv.New(start(t, true).Client("alice"))
		lock := func(holder string) (pbftkv.Result, error) {
			return store.Once(holder).Atomic(ctx, []pbftkv.Condition{pbftkv.Absent("lock")},
				pbftkv.Put{Key: "lock", Value: []byte(holder), TTL: time.Minute}, pbftkv.Add{Key: "fence", Amount: 1})
		}

		want(t, results(store.Add(ctx, "fence", 1<<53)), 1<<53, nil)
		for _, repeated := range []bool{false, true} {
			r, err := lock("a")
			want(t, results(r.Int(1)), 1<<53+1, err)
			want(t, results(r.Repeated), repeated)
		}

		time.Sleep(59 * time.Second)
		_, err := lock("b")
		want(t, results(err), &pbftkv.ConditionError{Key: "lock"})

		time.Sleep(2 * time.Second)
		want(t, results(store.Get(ctx, "lock")), []byte(nil), false, nil)
		_, err = lock("b")
		wantError(t, err, "use a new key")
		r, err := lock("c")
		want(t, results(r.Int(1)), 1<<53+2, err)

		_, err = store.Atomic(ctx, nil, pbftkv.Get{Key: "a"}, pbftkv.Add{Key: "a", Amount: -1, Min: new(int64)})
		want(t, results(err), &pbftkv.BelowMinError{Index: 1, Key: "a"})
		_, err = store.Atomic(ctx, nil, pbftkv.Put{Key: "a", TTL: -time.Second})
		wantError(t, err, `steps[0]: field "ttl_seconds"`)
	})
}

// A forgetful client has kept only the beginning of a result.
type forgetful struct {
	pbftkv.Client
	beginning string
}

func (f forgetful) SubmitOnce(context.Context, string, []byte) (pbftclient.Result, error) {
	return pbftclient.Result{Gone: true, Repeated: true, Beginning: []byte(f.beginning)}, nil
}

func TestALateRepeatStillSucceedsButHasNoValues(t *testing.T) {
	store := pbftkv.New(forgetful{beginning: `{"status":"OK","values":["1000000","2000`}).Once("k")
	r, err := store.Atomic(t.Context(), nil, pbftkv.Add{Key: "a"}, pbftkv.Add{Key: "b"})
	want(t, results(r.Values == nil, r.Repeated, err), true, true, nil)
	want(t, results(r.Int(0)), 0, pbftclient.ErrResultGone)

	want(t, results(pbftkv.New(forgetful{}).Once("k").Put(t.Context(), "a", nil)), pbftclient.ErrResultGone)
}

// post sends a body to a replica without keys, as curl would.
func post(t *testing.T, c *replicatest.Cluster, path, key, body string) string {
	t.Helper()
	request, err := http.NewRequest(http.MethodPost, c.URL(1, path), strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if key != "" {
		request.Header.Set("Idempotency-Key", key)
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	text, _ := io.ReadAll(response.Body)
	return string(text)
}

func wantIn(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("got %s, want %s in it", got, part)
		}
	}
}

func TestCurlSendsAndGetsObjects(t *testing.T) {
	c := start(t, false)
	const step = `{"op":"add","key":"n","amount":9007199254740993}`
	const result = `"result":{"status":"OK","values":["9007199254740993"]},`

	wantIn(t, post(t, c, "/request", "k", `{"data":{"op":"atomic","steps":[`+step+`]}}`), result, `"repeated":false`)
	wantIn(t, post(t, c, "/request", "k", `{"data": {"steps": [ `+step+` ],`+"\n"+`"op": "atomic"}}`), result, `:true`)
	r, err := pbftkv.New(c.Client("go")).Once("k").Atomic(t.Context(), nil, pbftkv.Add{Key: "n", Amount: 1<<53 + 1})
	want(t, results(r.Repeated, err), true, nil)

	wantIn(t, post(t, c, "/read", "", `{"data":{"op":"get","key":"n"}}`),
		`{"status":"OK","result":{"status":"OK","value":"9007199254740993"}}`+"\n")
	wantIn(t, post(t, c, "/read", "", `{"data":"{\"op\":\"get\",\"key\":\"n\"}"}`), `"result":"{\"status\":\"OK\"`)
	wantIn(t, post(t, c, "/read", "", `{"data":`+step+`}`), "not a read")
	wantIn(t, post(t, c, "/request", "", `{"data":{"op":"add"}}`), `"result":"ERROR add needs the field \"key\""`)
}

func TestEarlierRulesAreNamedAsTheCause(t *testing.T) {
	c := start(t, false, "rules_version", "7")
	const add, remedy = `{"data":{"op":"add","key":"n","amount":1}}`, "rules_version 8"

	for _, key := range []string{"", "k", "k"} {
		wantIn(t, post(t, c, "/request", key, add), `"result":"ERROR field \"amount\"`, remedy)
	}
	wantIn(t, post(t, c, "/v1/submit", "", `{"op":"eyJzdGVwcyI6W119"}`), remedy)
	wantIn(t, post(t, c, "/read", "", `{"data":{"op":"list","values":true}}`), `"result":"ERROR field \"values\"`, remedy)

	_, err := pbftkv.New(c.Client("go")).Add(t.Context(), "n", 1)
	wantError(t, err, remedy)
}

func TestAReadOfALogSaysHowToGetAStore(t *testing.T) {
	c := replicatest.StartApp(t, func() statemachine.StateMachine { return log.New() }, replicatest.Options{
		Settings: map[string]string{"state_machine": "log"},
	})

	wantIn(t, post(t, c, "/read", "", `{"data":"get colour"}`), `\"log\" has none`, "--app kv")
	_, _, err := pbftkv.New(c.Client("go")).Get(t.Context(), "colour")
	wantError(t, err, "--app kv")
	if executed := c.Dump(0); len(executed) > 0 {
		t.Errorf("the reads have appended %v", executed)
	}
}

func TestTheStoreSendsNothingToAnotherApplication(t *testing.T) {
	for app, start := range map[string]func(testing.TB, int, string) *replicatest.Cluster{
		"log": replicatest.Start, "etcd": replicatest.StartSigned, "program": replicatest.StartSigned,
	} {
		testport.Simulate(t, func(t *testing.T) {
			c := start(t, 4, "rules_version: 8\nstate_machine: "+app)
			session, err := c.AdminClient().Session("admin/job")
			want(t, results(err), nil)

			for _, store := range []*pbftkv.Store{pbftkv.New(c.AdminClient()), pbftkv.New(session).Once("k")} {
				_, deleting := store.Delete(t.Context(), "shop")
				_, adding := store.Add(t.Context(), "shop", 1)
				refusals := []error{store.Put(t.Context(), "shop", nil), deleting, adding}
				if _, _, getting := store.Get(t.Context(), "shop"); app != "program" || getting != nil {
					refusals = append(refusals, getting)
				}
				for _, err := range refusals {
					wantError(t, err, fmt.Sprintf("this cluster runs %q", app))
					wantIs(t, err, pbftclient.ErrInvalid)
				}
			}

			if executed := c.Dump(0); len(executed) > 0 {
				t.Errorf("%s has executed %v", app, executed)
			}
		})
	}
}

// replaceDisk restarts a replica without its data, and waits until it has fetched both the state and the history.
func replaceDisk(t *testing.T, c *replicatest.Cluster, i int) {
	c.StopReplica(i)
	if err := os.RemoveAll(c.DataDir(i)); err != nil {
		t.Fatal(err)
	}
	c.Restart(i)
	c.WaitReady(i)
	time.Sleep(time.Minute)
}

// copyOf applies a mirror to a copy until it is exact, and returns its mark.
func copyOf(t *testing.T, client *pbftclient.Client, copied map[string]string, mark string) string {
	for item, err := range client.Mirror(t.Context(), kvmodel.Prefix, mark) {
		switch {
		case err != nil:
			t.Fatal(err)
		case item.Kind == pbftclient.MirrorPut:
			copied[string(item.Key)] = string(item.Value)
		case item.Kind == pbftclient.MirrorDelete:
			delete(copied, string(item.Key))
		case item.Kind == pbftclient.MirrorSynced:
			return item.Mark
		case mark != "":
			t.Fatalf("the mirror began afresh: %+v", item)
		}
	}
	return ""
}

// In the end, any two replicas include one that has got the history by a refill, so the log and the mirror rely on it.
func TestRandomOperationsMatchTheModelAcrossRestartsAndStateTransfers(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		const room = 300
		c := start(t, true, "ckpt_interval", "8")
		client := c.Client("alice")
		c.SetSpace(statemachine.Space{Prefix: kvmodel.Prefix, Writers: []string{"alice"}, Quota: room})
		copied := map[string]string{}
		mark := copyOf(t, client, copied, "")

		random := rand.New(rand.NewPCG(1, 119))
		sent := 0
		for _, event := range []func(){
			c.RestartAll, func() { replaceDisk(t, c, 0) }, func() { replaceDisk(t, c, 1) }, c.RestartAll,
			func() { replaceDisk(t, c, 2) },
		} {
			for range 15 {
				var calls sync.WaitGroup
				for range 3 {
					op := kvmodel.Random(random).Encode()
					key := fmt.Sprint(sent)
					calls.Go(func() {
						_, err := client.SubmitOnce(t.Context(), key, op)
						if err != nil && !errors.As(err, new(*pbftkv.ApplicationError)) {
							t.Error(err)
						}
					})
					sent++
				}
				time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
				calls.Wait()
			}
			event()
		}

		model := replayLog(t, client, kvmodel.New(room), sent)
		expireAll(model, time.Now())
		if copyOf(t, client, copied, mark); !maps.Equal(copied, model.Values) {
			t.Errorf("the mirror has %v, want %v", copied, model.Values)
		}
	})
}

func expireAll(model *kvmodel.Model, now time.Time) {
	for key := range model.Values {
		model.Expire(key, now.UnixMicro())
	}
}

// replayLog compares the first operations of the log with the model.
func replayLog(t *testing.T, client *pbftclient.Client, model *kvmodel.Model, count int) *kvmodel.Model {
	overQuota := 0
	for entry, err := range client.ResumeLog(t.Context(), "1.0") {
		op, parseErr := kvop.Parse(entry.Op)
		if err := errors.Join(err, parseErr); err != nil {
			t.Fatal(err)
		}

		expireAll(model, entry.Time)
		if want := model.Apply(&op, entry.Time.UnixMicro()); !kvmodel.Matches(entry.Result, want) {
			t.Fatalf("%s\n got %s\nwant %s", entry.Op, entry.Result, want)
		}

		overQuota += bytes.Count(entry.Result, []byte("quota"))
		if count--; count == 0 {
			break
		}
	}

	if overQuota == 0 {
		t.Error("the quota was never used up")
	}
	return model
}

// Each transfer also counts itself, so a read that is stale or torn shows in its own result.
func TestReadsOfSeveralKeysAreLinearizableBesideTransfers(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := start(t, true)
		testport.Spread(t, c.Config.Nodes, 10*time.Millisecond)
		writer, reader := pbftkv.New(c.Client("writer")), pbftkv.New(c.Client("reader"))

		var begun, answered atomic.Int64
		var writers sync.WaitGroup
		defer writers.Wait()
		for i := range 4 {
			writers.Go(func() {
				time.Sleep(time.Duration(7*i) * time.Millisecond)
				for range 25 {
					begun.Add(1)
					_, err := writer.Atomic(t.Context(), nil, pbftkv.Add{Key: "a", Amount: -1}, pbftkv.Add{Key: "b", Amount: 1})
					want(t, results(err), nil)
					answered.Add(1)
				}
			})
		}

		for seen := int64(0); seen < 100 && !t.Failed(); time.Sleep(3 * time.Millisecond) {
			least := max(seen, answered.Load())
			r, err := reader.Atomic(t.Context(), nil, pbftkv.Get{Key: "a"}, pbftkv.Get{Key: "b"})
			a, _ := r.Int(0)
			seen, _ = r.Int(1)
			if err != nil || a+seen != 0 || seen < least || seen > begun.Load() {
				t.Errorf("read %d and %d (%v), after %d transfers", a, seen, err, least)
			}
		}
	})
}

func TestALimiterAndAQueueTakeOneCall(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		ctx, store := t.Context(), pbftkv.New(start(t, true).Client("alice"))
		admit := pbftkv.Add{Key: "limit", Amount: -1, Min: new(int64(-2)), TTL: time.Minute}
		for range 2 {
			want(t, results(store.AddWith(ctx, admit)), -1, nil)
			time.Sleep(40 * time.Second)
			want(t, results(store.AddWith(ctx, admit)), -2, nil)
			want(t, results(store.AddWith(ctx, admit)), 0, &pbftkv.BelowMinError{Key: "limit"})
			time.Sleep(21 * time.Second)
		}

		for _, key := range []string{"q/1", "q/2", "q/3"} {
			want(t, results(store.Put(ctx, key, []byte("x"))), nil)
		}
		want(t, results(store.Page(ctx, "q/", pbftkv.PageOptions{After: "q/1", Limit: 1, Values: true})),
			[]pbftkv.Entry{{Key: "q/2", Value: []byte("x")}}, true, nil)
		want(t, results(store.Page(ctx, "q/", pbftkv.PageOptions{After: "q/2"})), []pbftkv.Entry{{Key: "q/3"}}, false, nil)
		_, _, err := store.Page(ctx, "q/", pbftkv.PageOptions{Limit: -1})
		wantError(t, err, "between 1 and 1000")

		_, err = pbftkv.New(start(t, false, "rules_version", "8").Client("bob")).AddWith(ctx, admit)
		wantError(t, err, "rules_version 9")
	})
}
