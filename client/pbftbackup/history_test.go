//go:build !quick

package pbftbackup

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func succeed[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// interrupted is an output that calls a function before its first write. A small state is written in one piece, so the
// call comes between the state and the history.
type interrupted struct {
	bytes.Buffer
	by func()
}

func (o *interrupted) Write(b []byte) (int, error) {
	o.by()
	o.by = func() {}
	return o.Buffer.Write(b)
}

func (o *interrupted) restart() error { o.Reset(); return nil }

func backUpDuring(t *testing.T, c *replicatest.Cluster, o Options, event func()) *bytes.Buffer {
	out := &interrupted{by: event}
	succeed(take(t.Context(), c.AdminClient(), c.Config, o, func(ctx context.Context, j *job) error {
		return j.fetch(ctx, out)
	}))
	return &out.Buffer
}

func TestKeysMayChangeDuringABackup(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "ckpt_interval: 4")
		ctx, admin := t.Context(), c.AdminClient()
		succeed(admin.SubmitAsAdmin(ctx, []byte("entry")))
		full := succeed(Verify(backUpDuring(t, c, Options{}, func() {}), c.Config, Options{}))
		succeed(admin.SubmitAsAdmin(ctx, []byte("another")))
		file := backUpDuring(t, c, Options{Since: full}, func() {
			for i := range 3 {
				key := succeed(keys.MakeKey(c.Keys[i] + replica.NextKey))
				edit := pbftclient.ChangeKey(i, crypto.FormatPublicKey(key.Public().(ed25519.PublicKey)))
				succeed(0, admin.AwaitEpoch(ctx, succeed(admin.Apply(ctx, succeed(admin.PlanEdit(ctx, edit, false)))).Epoch))
				succeed(admin.WaitHealthy(ctx))
			}
		})
		info := succeed(Verify(file, c.Config, Options{}))
		if err := info.CheckBases(full); err != nil || info.Epoch != 3 || info.History.Batches != info.N {
			t.Errorf("got %v, epoch %d and %+v, want an increment of epoch 3 without gaps", err, info.Epoch, info.History)
		}
	})
}

func TestRetiredKeysDoNotProveAHistory(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "ckpt_interval: 4\ncluster_id: "+strings.Repeat("ab", 32))
		newer := *c.Config
		newer.Nodes = slices.Clone(newer.Nodes)
		newer.Nodes[0].Key = crypto.FormatPublicKey(crypto.DevelopmentSigner(newer.ClusterID, 0).Public())
		succeed(Verify(backUpDuring(t, c, Options{}, func() {}), &newer, Options{}))

		file := backUpDuring(t, c, Options{}, func() { c.StopReplica(2); c.StopReplica(3) })
		succeed(Verify(bytes.NewReader(file.Bytes()), c.Config, Options{}))
		if _, err := Verify(file, &newer, Options{}); err == nil || !strings.Contains(err.Error(), "batch 1 of its history") {
			t.Errorf("with one current and one retired attester, got %v, want an error about batch 1", err)
		}
	})
}

func TestAHistoryMayExceedAnAttestationAndAPage(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "ckpt_interval: 400\nwindow_bytes: 1 GiB")
		for info := (&Info{}); info.N <= archive.MaxAttested; {
			succeed(c.AdminClient().SubmitAsAdmin(t.Context(), make([]byte, 500<<10)))
			info = succeed(Write(t.Context(), c.AdminClient(), c.Config, io.Discard, Options{History: WithoutHistory}))
		}
		if info := succeed(Verify(backUpDuring(t, c, Options{}, func() {}), c.Config, Options{})); len(info.Warnings) > 0 ||
			info.History.Batches != info.N {
			t.Errorf("got %+v and the warnings %q, want all %d batches", info.History, info.Warnings, info.N)
		}
	})
}
