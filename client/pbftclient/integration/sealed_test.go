//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A correctable stores, announces and returns "old" for each key that it is given. Once it has been corrected, one of
// these three outputs is "new" for the key "bug".
type correctable struct {
	output    string
	corrected atomic.Bool
}

func (*correctable) OrderedPrefixes() []string { return []string{""} }

func (a *correctable) valueOf(output, key string) string {
	if a.corrected.Load() && output == a.output && key == "bug" {
		return "new"
	}
	return "old"
}

func (a *correctable) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		key := string(op.Data)
		st.Put(op.Data, []byte(a.valueOf("state", key)))
		statemachine.Emit(st, key, []byte(a.valueOf("event", key)))
		r.AddString(a.valueOf("result", key))
	}
}

// A sealTrial has one client, which outlives the seals of its cluster.
type sealTrial struct {
	t       *testing.T
	app     *correctable
	cluster *replicatest.Cluster
	client  *pbftclient.Client
	written []string
}

const sealTrialInterval = 8

func newSealTrial(t *testing.T, output, rulesVersion string, keys bool) *sealTrial {
	x := &sealTrial{t: t, app: &correctable{output: output}}
	settings := map[string]string{"rules_version": rulesVersion, "ckpt_interval": fmt.Sprint(sealTrialInterval)}
	o := replicatest.Options{Keys: keys, Settings: settings}
	x.cluster = replicatest.StartApp(t, func() statemachine.StateMachine { return x.app }, o)
	x.client = x.cluster.Client("north")
	return x
}

// context outlasts all the waits of a trial.
func (x *sealTrial) context() context.Context {
	ctx, cancel := context.WithTimeout(x.t.Context(), 10*time.Minute)
	x.t.Cleanup(cancel)
	return ctx
}

// write writes a key, and returns the resume of its entry in the log.
func (x *sealTrial) write(key string) (resume string) {
	x.t.Helper()
	_, err := x.client.Submit(x.context(), []byte(key))
	check(x.t, err)
	x.written = append(x.written, key)

	// After a rollback, the number of the batch would be refused as a position.
	for entry, err := range x.client.ResumeLog(x.context(), "") {
		check(x.t, err)
		if resume = entry.Resume; string(entry.Op) == key {
			break
		}
	}
	return resume
}

// reachCheckpoint writes until a batch ends with a checkpoint, and returns the resume of that batch's entry.
func (x *sealTrial) reachCheckpoint() string {
	for {
		resume := x.write(fmt.Sprint("filler ", len(x.written)))
		cursor, err := feed.ParseCursor(resume)
		check(x.t, err)
		if cursor.Batch%sealTrialInterval == 0 {
			return resume
		}
	}
}

func (x *sealTrial) entryAfter(resume string) (entry pbftclient.Entry, err error) {
	for entry, err = range x.client.ResumeLog(x.context(), resume) {
		break
	}
	return entry, err
}

// seal stops the cluster, corrects the application, and executes the uncertified batches again in a seal. That is
// either because the operators ask for a replay, or because the replicas have saved no effects, as after a crash.
func (x *sealTrial) seal(replay bool) {
	c := x.cluster
	time.Sleep(time.Second) // All replicas must have executed the same batches.
	next := *c.Config
	next.Epoch = c.Status(0).GetEpoch() + 1
	next.DataDir = x.t.TempDir()
	c.Stop()
	x.app.corrected.Store(true)

	var votes []string
	now := time.Now()
	for i := range next.Nodes {
		o := replica.SealOptions{
			Dir: c.DataDir(i), Config: &next, Index: i, StateMachine: x.app, Replay: replay, Rollback: now,
		}
		if !replay {
			check(x.t, os.RemoveAll(filepath.Join(o.Dir, "log", "effects")))
		}
		if c.Keys != nil {
			o.KeyFile = c.Keys[i]
		}
		sealed, err := replica.Seal(o)
		check(x.t, err)
		votes = append(votes, sealed.Vote)
	}
	next.Sealed = votes
	c.Config = &next
	c.RestartAll()
}

// loseDisk has a replica fetch the state, which begins an epoch.
func (x *sealTrial) loseDisk(i int) {
	x.cluster.StopReplica(i)
	check(x.t, os.RemoveAll(x.cluster.DataDir(i)))
	x.cluster.Restart(i)
	x.cluster.WaitReady(i)
}

// A keptCopy is a caller's copy, together with a mirror that keeps running between the calls of sync.
type keptCopy struct {
	next    func() (pbftclient.MirrorItem, error, bool)
	entries map[string]string
	mark    string
}

// mirror returns a running mirror that continues a copy.
func (x *sealTrial) mirror(from keptCopy) *keptCopy {
	next, stop := iter.Pull2(x.client.Mirror(x.context(), "", from.mark))
	x.t.Cleanup(stop)
	return &keptCopy{next: next, entries: maps.Clone(from.entries), mark: from.mark}
}

// sync takes a copy up to the last write, and checks its entries and its resets.
func (x *sealTrial) sync(c *keptCopy, wantResets string) {
	x.t.Helper()
	var resets []string
	for synced := false; !synced; {
		item, err, _ := c.next()
		check(x.t, err)

		switch item.Kind {
		case pbftclient.MirrorReset:
			c.entries = map[string]string{}
			resets = append(resets, item.Reason)
		case pbftclient.MirrorPut:
			c.entries[string(item.Key)] = string(item.Value)
		case pbftclient.MirrorDelete:
			delete(c.entries, string(item.Key))
		case pbftclient.MirrorSynced:
			c.mark = item.Mark
			synced = len(c.entries) == len(x.written)
		}
	}

	want := map[string]string{}
	for _, key := range x.written {
		want[key] = x.app.valueOf("state", key)
	}
	if got := strings.Join(resets, " "); got != wantResets || !maps.Equal(c.entries, want) {
		x.t.Errorf("got %v after the resets %q; want %v after %q", c.entries, got, want, wantResets)
	}
}

// wantFeed checks that a feed either ends at a cursor, or continues with the given operation.
func (x *sealTrial) wantFeed(resume string, ends bool, op string) {
	x.t.Helper()
	entry, err := x.entryAfter(resume)
	if ends != errors.Is(err, pbftclient.ErrOtherHistory) || (!ends && string(entry.Op) != op) {
		x.t.Errorf("after %s, the feed has %q, %v; want %q, or to end: %t", resume, entry.Op, err, op, ends)
	}
}

// A sealCase describes a seal that changes one output of the application.
type sealCase struct {
	output, rules string
	replay        bool
	ends          bool // ends is set if the seal must end a feed that has seen the uncertified batches.
}

// check checks running and resumed followers.
func (c sealCase) check(t *testing.T) {
	x := newSealTrial(t, c.output, c.rules, true)
	before := x.reachCheckpoint()
	x.write("bug")
	after := x.write("after")

	running := x.mirror(keptCopy{})
	x.sync(running, "new")
	stored := *running
	next, stop := iter.Pull2(x.client.ResumeLog(x.context(), before))
	defer stop()
	for range 2 {
		_, err, _ := next()
		check(t, err)
	}

	x.seal(c.replay)
	x.write("later")
	x.sync(running, "other_history")
	x.sync(x.mirror(stored), "other_history")

	if entry, err, _ := next(); c.ends != errors.Is(err, pbftclient.ErrOtherHistory) || c.ends == (err == nil) {
		t.Errorf("the running feed has %q, %v", entry.Op, err)
	}
	x.wantFeed(before, false, "bug")
	x.wantFeed(after, c.ends, "later")

	// Whoever has read the batch since the seal may continue, and a second seal changes nobody's standing.
	again, err := x.entryAfter(before)
	check(t, err)
	x.seal(c.replay)
	x.write("last")
	x.sync(running, "other_history")
	x.wantFeed(before, false, "bug")
	x.wantFeed(again.Resume, false, "after")
	x.wantFeed(after, c.ends, "later")
}

func TestASealResetsMirrorsAndEndsTheFeedsThatItContradicts(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, sealCase{output: "result", rules: "8", replay: true, ends: true}.check)
}

func TestFollowersAcrossOtherKindsOfSeal(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for _, c := range []sealCase{
		{output: "nothing", rules: "8"},
		{output: "state", rules: "8"},
		{output: "event", rules: "8", ends: true},
		{output: "state", rules: "7"},
		{output: "result", rules: "7", ends: true},
		{output: "event", rules: "7", replay: true, ends: true},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, c.check)
		})
	}
}

func TestReplicasThatHaveFetchedASealedStateContinueNoContradictedFeed(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		x := newSealTrial(t, "result", "8", true)
		before := x.reachCheckpoint()
		bug := x.write("bug")
		x.seal(true)
		running := x.mirror(keptCopy{})
		x.sync(running, "new")

		// Each of these begins an epoch, which must not reset the mirror.
		for _, i := range []int{2, 3} {
			x.loseDisk(i)
			x.write(fmt.Sprint("without ", i))
			x.sync(running, "")
		}
		x.wantFeed(before, false, "bug")
		x.wantFeed(bug, true, "")
	})
}

func TestAReaderOfSnapshotsEndsIfTheClusterGoesBack(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		// A cluster that keeps no data loses all its batches in a restart, as a seal may lose some.
		cluster := replicatest.Start(t, 4, "state_machine: kv\ndurability: memory")
		client := cluster.Client("north")
		_, err := client.Submit(deadline(t), []byte("put k lost"))
		check(t, err)

		for snapshot, err := range client.Follow(deadline(t), 0, func() []byte { return []byte("get k") }) {
			if errors.Is(err, pbftclient.ErrOtherHistory) {
				return
			}
			if err != nil || string(snapshot.Value) != "lost" {
				t.Fatalf("got %q, %v; want the value, and then ErrOtherHistory", snapshot.Value, err)
			}
			cluster.RestartAll()
		}
	})
}

// checkOwnStreams checks the first response of a replica's own mirror, and of its feed after each of some cursors.
func (x *sealTrial) checkOwnStreams(replica int, mark string, want map[string]codes.Code) {
	conn := x.cluster.Conn(replica)
	items, err := pbftv1.NewClusterServiceClient(conn).Mirror(x.context(), &pbftv1.MirrorRequest{From: mark})
	check(x.t, err)
	first, err := items.Recv()
	check(x.t, err)
	if first.GetItems()[0].GetKind() != pbftv1.MirrorItemKind(pbftclient.MirrorReset) {
		x.t.Errorf("the mirror of replica %d begins with %v", replica, first)
	}

	for resume, code := range want { //maporder: each for itself
		wanted := &pbftv1.FollowRequest{Feed: pbftv1.Feed_FEED_LOG, Resume: resume}
		pages, err := pbftv1.NewFollowServiceClient(conn).Follow(x.context(), wanted)
		check(x.t, err)
		if _, err := pages.Recv(); status.Code(err) != code {
			x.t.Errorf("the feed of replica %d after %s has the error %v; want %v", replica, resume, err, code)
		}
	}
}

func TestAReplicasOwnStreamsNoticeASeal(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()

	// These are the answers of a replica that has only fetched the sealed state.
	for _, test := range []struct {
		rules         string
		kept, changed codes.Code
	}{
		{rules: "8", kept: codes.Unavailable, changed: codes.OutOfRange},
		{rules: "7", kept: codes.OK, changed: codes.Unavailable},
	} {
		testport.Simulate(t, func(t *testing.T) {
			x := newSealTrial(t, "result", test.rules, false)
			before := x.reachCheckpoint()
			bug := x.write("bug")
			stored := x.mirror(keptCopy{})
			x.sync(stored, "new")
			x.seal(true)
			x.loseDisk(3)
			time.Sleep(time.Minute) // The replica refills its history.

			x.checkOwnStreams(0, stored.mark, map[string]codes.Code{before: codes.OK, bug: codes.OutOfRange})
			x.checkOwnStreams(3, stored.mark, map[string]codes.Code{before: test.kept, bug: test.changed})
		})
	}
}
