//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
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

func newSealTrial(t *testing.T, output string, o replicatest.Options) *sealTrial {
	x := &sealTrial{t: t, app: &correctable{output: output}}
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
	result, err := x.client.Submit(x.context(), []byte(key))
	check(x.t, err)
	x.written = append(x.written, key)

	entry, err := x.entryAfter(fmt.Sprint(result.N))
	check(x.t, err)
	return entry.Resume
}

func (x *sealTrial) entryAfter(resume string) (entry pbftclient.Entry, err error) {
	for entry, err = range x.client.ResumeLog(x.context(), resume) {
		break
	}
	return entry, err
}

// seal stops the cluster, corrects the application, and executes the uncertified batches again in a seal.
func (x *sealTrial) seal() {
	c := x.cluster
	time.Sleep(time.Second) // All replicas must have executed the same batches.
	next := *c.Config
	next.Epoch = c.Status(0).GetEpoch() + 1
	next.DataDir = x.t.TempDir()
	c.Stop()
	x.app.corrected.Store(true)

	var votes []string
	for i := range next.Nodes {
		o := replica.SealOptions{Dir: c.DataDir(i), Config: &next, Index: i, StateMachine: x.app, Replay: true}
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

// followAcrossSeal checks running and resumed followers of a cluster whose seal changes one output of the application.
func followAcrossSeal(t *testing.T, output, rulesVersion string) {
	settings := map[string]string{"rules_version": rulesVersion}
	x := newSealTrial(t, output, replicatest.Options{Keys: true, Settings: settings})
	before := x.write("before")
	x.write("bug")
	after := x.write("after")

	running := x.mirror(keptCopy{})
	x.sync(running, "new")
	stored := *running
	feed, stop := iter.Pull2(x.client.ResumeLog(x.context(), before))
	defer stop()
	feed()
	feed()

	x.seal()
	x.write("later")
	x.sync(running, "other_history")
	x.sync(x.mirror(stored), "other_history")

	changed := output == "result" || output == "event"
	if entry, err, _ := feed(); changed != errors.Is(err, pbftclient.ErrOtherHistory) || changed == (err == nil) {
		t.Errorf("the running feed has %q, %v", entry.Op, err)
	}
	x.wantFeed(before, false, "bug")
	x.wantFeed(after, changed, "later")

	// Whoever has read the batch since the seal may continue, and a second seal changes nobody's standing.
	again, err := x.entryAfter(before)
	check(t, err)
	x.seal()
	x.write("last")
	x.sync(running, "other_history")
	x.wantFeed(before, false, "bug")
	x.wantFeed(again.Resume, false, "after")
	x.wantFeed(after, changed, "later")
}

func TestASealResetsMirrorsAndEndsTheFeedsThatItContradicts(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) { followAcrossSeal(t, "result", "8") })
}

func TestFollowersAcrossOtherKindsOfSeal(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for _, test := range []struct{ output, rules string }{
		{"nothing", "8"}, {"event", "8"}, {"state", "8"}, {"result", "7"}, {"state", "7"},
	} {
		t.Run(test.output+" changes under version "+test.rules, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) { followAcrossSeal(t, test.output, test.rules) })
		})
	}
}

func TestReplicasThatHaveFetchedASealedStateContinueNoContradictedFeed(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		x := newSealTrial(t, "result", replicatest.Options{Keys: true})
		before := x.write("before")
		bug := x.write("bug")
		x.seal()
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

func TestAReplicasOwnStreamsNoticeASeal(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		x := newSealTrial(t, "result", replicatest.Options{})
		before := x.write("before")
		bug := x.write("bug")
		stored := x.mirror(keptCopy{})
		x.sync(stored, "new")
		x.seal()
		x.loseDisk(3)

		for replica, want := range map[int][]codes.Code{ //maporder: each for itself
			0: {codes.OK, codes.OutOfRange},
			3: {codes.Unavailable, codes.OutOfRange},
		} {
			conn := x.cluster.Conn(replica)
			items, err := pbftv1.NewClusterServiceClient(conn).Mirror(x.context(), &pbftv1.MirrorRequest{From: stored.mark})
			check(t, err)
			first, err := items.Recv()
			check(t, err)
			if reason := first.GetItems()[0].GetReason(); reason != "other_history" {
				t.Errorf("the mirror of replica %d begins with %v", replica, first)
			}

			for i, resume := range []string{before, bug} {
				wanted := &pbftv1.FollowRequest{Feed: pbftv1.Feed_FEED_LOG, Resume: resume}
				pages, err := pbftv1.NewFollowServiceClient(conn).Follow(x.context(), wanted)
				check(t, err)
				if _, err := pages.Recv(); status.Code(err) != want[i] {
					t.Errorf("the feed of replica %d after %s has the error %v; want %v", replica, resume, err, want[i])
				}
			}
		}
	})
}
