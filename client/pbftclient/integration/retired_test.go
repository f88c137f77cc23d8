//go:build !quick

package integration_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A retirement takes the keys of replicas 1 and 2 out of a cluster, while a client hears nothing from replicas 0 and 3.
// The two keys then answer for a twin of the cluster, which is still in the old epoch and has another state.
type retirement struct {
	t          *testing.T
	real, twin *replicatest.Cluster
	fronts     []*keyedFront
	client     *pbftclient.Client
	forged     pbftclient.RequestID // forged is the request that has given the twin its other state.
}

var retired = []int{1, 2}

// prepareRetirement returns a retirement that is about to begin. AutoStreams makes its client one of a crowd.
func prepareRetirement(t *testing.T, streams pbftclient.Streams) *retirement {
	public, admin, err := ed25519.GenerateKey(nil)
	check(t, err)
	files, lines := replicatest.MakeKeys(t, 4)
	settings := fmt.Sprintf("cluster_id: a%063d\nclient_auth: signature\nadmins: [%s]\n"+
		"state_machine: kv\nckpt_interval: 8\ndurability: disk\n", 7, crypto.FormatPublicKey(public))

	r := &retirement{t: t}
	start := func(value string) *replicatest.Cluster {
		c := replicatest.StartWith(t, t.TempDir(), copyKeys(t, files), lines, settings)
		c.Admin = admin

		author := c.AdminClient()
		result, err := author.Submit(deadline(t), []byte("put k "+value))
		check(t, err)
		r.forged = pbftclient.RequestID{Client: author.ID(), Number: result.Number}
		return c
	}
	r.real = start("true")
	r.twin = start("forged")
	r.fronts = startKeyedFronts(t, r.real)
	if streams == pbftclient.AutoStreams {
		for _, f := range r.fronts {
			f.tamper = pretendCrowd
		}
	}
	r.client = dialKeyedFronts(t, r.real, r.fronts, "admin/client", streams)

	want := 1
	if streams == pbftclient.AllStreams {
		want = 4
	}
	testport.Until(t, "the client has settled on its streams", func() bool {
		_, err := r.client.Submit(deadline(t), []byte("get k"))
		check(t, err)
		return openStreams(r.fronts) == want
	})
	return r
}

// copyKeys copies key files to another directory, because a replica notes beside its key that it has run.
func copyKeys(t *testing.T, files []string) (copies []string) {
	dir := t.TempDir()
	for i, file := range files {
		key, err := os.ReadFile(file)
		check(t, err)
		copies = append(copies, filepath.Join(dir, filepath.Base(file)))
		check(t, os.WriteFile(copies[i], key, 0o600))
	}
	return copies
}

// change orders an edit of the configuration, waits for its epoch, and returns the new settings.
func (r *retirement) change(edit func(*config.Config)) (settings []byte) {
	admin := r.real.AdminClient()
	before, err := admin.Status(deadline(r.t))
	check(r.t, err)

	change, err := admin.PlanChange(deadline(r.t), func(next *config.Config) error {
		edit(next)
		return nil
	})
	check(r.t, err)
	_, err = admin.Reconfigure(deadline(r.t), change)
	check(r.t, err)
	check(r.t, admin.AwaitEpoch(deadline(r.t), before.Epoch+1))
	return change.Settings
}

func (r *retirement) changeKeys() { r.replaceKeys() }

// replaceKeys gives the retired replicas new keys, and returns the resulting settings.
func (r *retirement) replaceKeys() (settings []byte) {
	files, lines := replicatest.MakeKeys(r.t, 4)
	for _, i := range retired {
		check(r.t, os.Rename(files[i], r.real.Keys[i]+".next"))
		settings = r.change(func(c *config.Config) { c.Nodes[i].Key = keyIn(lines[i]) })
	}
	return settings
}

func (r *retirement) changeMembers() {
	files, lines := replicatest.MakeKeys(r.t, len(retired))
	for k, i := range retired {
		port := testport.ReservePair(r.t, 100)
		added := config.Node{Host: "127.0.0.1", Port: port, PeerPort: port + 100, Key: keyIn(lines[k])}
		cfg, err := r.real.Config.WithShared(r.change(func(c *config.Config) { c.Nodes = append(c.Nodes, added) }))
		check(r.t, err)

		cfg.Joining = []string{added.Key}
		cfg.ClusterState = config.Existing
		r.real.Join(cfg, files[k])
		r.real.WaitReady(4 + k)

		r.change(func(c *config.Config) { c.Nodes[i] = config.Node{Removed: true} })
		r.real.WaitRemoved(i)
	}
}

func (r *retirement) seal() {
	c := r.real
	time.Sleep(100 * time.Millisecond) // All replicas must have executed the same batches.
	c.Stop()

	next := *c.Config
	next.Epoch++
	next.DataDir = r.t.TempDir()
	next.Nodes = append([]config.Node(nil), next.Nodes...)
	files, lines := replicatest.MakeKeys(r.t, 4)
	for _, i := range retired {
		c.Keys[i] = files[i]
		next.Nodes[i].Key = keyIn(lines[i])
	}

	var votes []string
	for i := range next.Nodes {
		sealed, err := replica.Seal(replica.SealOptions{Dir: c.DataDir(i), Config: &next, Index: i, KeyFile: c.Keys[i]})
		check(r.t, err)
		votes = append(votes, sealed.Vote)
	}
	next.Sealed = votes
	c.Config = &next
	c.RestartAll()
}

// cutOff lets nothing through to the client while the keys are retired. Its streams stay open, and still name the old
// epoch. Only those to the retired replicas then end, if it has any.
func (r *retirement) cutOff(retire func(*retirement)) {
	for _, f := range r.fronts {
		f.block()
	}
	retire(r)

	for _, i := range retired {
		if openStreams(r.fronts[i:i+1]) > 0 {
			r.fronts[i].server.Stop()
			r.fronts[i].start()
		}
	}
}

// fallAsleep suspends the client's traffic at the worst moment. It has lost its primary and asked for new streams, and
// only replica 3 has answered, in the old epoch.
func (r *retirement) fallAsleep(retire func(*retirement)) {
	for _, f := range r.fronts[:3] {
		f.block()
	}
	r.fronts[0].server.Stop()
	time.Sleep(time.Second)

	r.fronts[3].block()
	retire(r)
	time.Sleep(6 * time.Second)
}

// lure makes the client move to replica 1, which is the primary of the twin, once its key has been retired.
func (r *retirement) lure(retire func(*retirement)) {
	r.cutOff(retire)
	_, err := r.twin.AdminClient().HandOver(deadline(r.t))
	check(r.t, err)

	r.fronts[1].standFor(r.twin, 1)
	r.fronts[1].unblock()
	r.fronts[0].server.Stop()
	time.Sleep(time.Second)

	if n := takeWork(r.fronts)["roll call"]; n != 1 {
		r.t.Errorf("the client has made %d roll calls, so it has not tried to move", n)
	}
}

// wantNoAnswers lets the retired keys answer, and fails the test if the client believes anything.
func (r *retirement) wantNoAnswers() {
	for _, i := range retired {
		r.fronts[i].standFor(r.twin, i)
		r.fronts[i].unblock()
	}

	// This is long enough for a read to give up on a quorum, and to be ordered.
	soon := func() context.Context {
		ctx, cancel := context.WithTimeout(r.t.Context(), 7*time.Second)
		r.t.Cleanup(cancel)
		return ctx
	}

	for entry, err := range r.client.FollowLog(soon(), pbftclient.Position{}) {
		if err == nil {
			r.t.Errorf("the feed has the entry %q", entry.Op)
		}
		break
	}
	for executed, err := range r.client.History(soon(), 1) {
		if err == nil {
			r.t.Errorf("the history has the entry %q", executed.Op)
		}
		break
	}
	for act, err := range r.client.Audit(soon(), 0) {
		if err == nil {
			r.t.Errorf("the audit trail has an act of kind %q", act.Kind)
		}
		break
	}
	if ids, err := r.client.IDs(soon(), "admin"); err == nil {
		r.t.Errorf("the name has the client ids %q", ids)
	}

	author, err := r.client.Session(r.forged.Client)
	check(r.t, err)
	if receipt, err := author.Receipt(soon(), r.forged.Number); err == nil {
		r.t.Errorf("a receipt proves the operation %q", receipt.GetOp())
	}

	if result, err := r.client.Submit(soon(), []byte("get k")); err == nil {
		r.t.Errorf("a write returned %q", result.Value)
	}
	if result, err := r.client.Read(soon(), []byte("get k")); err == nil {
		r.t.Errorf("a read returned %q", result.Value)
	}
	if status, err := r.client.Status(soon()); err == nil && (status.Unconfirmed == nil || status.Healthy()) {
		r.t.Errorf("the status confirms epoch %d", status.Epoch)
	}
}

// wantValue lets the client hear replicas 0 and 3 of a cluster, and fails the test unless it then reads a value.
func (r *retirement) wantValue(c *replicatest.Cluster, want string) {
	for _, i := range []int{0, 3} {
		f := r.fronts[i]
		f.server.Stop()
		f.standFor(c, i)
		f.unblock()
		f.start()
	}

	result, err := r.client.Submit(deadline(r.t), []byte("get k"))
	if err != nil || string(result.Value) != want {
		r.t.Errorf("with a quorum: got %q, %v; want %q", result.Value, err, want)
	}
}

func TestAStreamThatStayedOpenDoesNotConfirmRetiredKeys(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := prepareRetirement(t, pbftclient.OneStream)
		r.cutOff((*retirement).changeKeys)
		r.wantNoAnswers()
	})
}

// Replica 3 loses its disk, and starts with a current file. Until it reaches its peers, it names the epoch of that
// file, which is the one that the client knows.
func TestAReplicaWithoutDataDoesNotConfirmRetiredKeys(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := prepareRetirement(t, pbftclient.OneStream)
		r.cutOff(func(r *retirement) {
			current, err := r.real.Config.WithShared(r.replaceKeys())
			check(t, err)
			r.real.Stop()
			check(t, os.RemoveAll(r.real.DataDir(3)))
			r.real.Config = current
			r.real.Restart(3)
		})

		empty := r.fronts[3]
		empty.server.Stop()
		empty.start()
		empty.standFor(r.real, 3)
		empty.unblock()
		r.wantNoAnswers()
	})
}

func TestAClientBelievesNoRetiredMembers(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	changes := map[string]func(*retirement){
		"keys":    (*retirement).changeKeys,
		"members": (*retirement).changeMembers,
		"seal":    (*retirement).seal,
	}
	situations := map[string]struct {
		streams pbftclient.Streams
		miss    func(*retirement, func(*retirement))
	}{
		"cut off with one stream":  {streams: pbftclient.OneStream, miss: (*retirement).cutOff},
		"cut off with all streams": {streams: pbftclient.AllStreams, miss: (*retirement).cutOff},
		"asleep while reopening":   {streams: pbftclient.OneStream, miss: (*retirement).fallAsleep},
		"lured by a successor":     {streams: pbftclient.AutoStreams, miss: (*retirement).lure},
	}

	for change, retire := range changes { //maporder: each for itself
		for name, situation := range situations { //maporder: each for itself
			t.Run(change+", "+name, func(t *testing.T) {
				t.Parallel()
				testport.Simulate(t, func(t *testing.T) {
					r := prepareRetirement(t, situation.streams)
					situation.miss(r, retire)
					r.wantNoAnswers()

					// No proof leads across a seal. That case shows instead that the twin lacks nothing but a quorum of keys.
					if change == "seal" {
						r.wantValue(r.twin, "forged")
					} else {
						r.wantValue(r.real, "true")
					}
				})
			})
		}
	}
}

// proveReceipt asks for a receipt as a proxy does.
func (r *retirement) proveReceipt(ctx context.Context, id pbftclient.RequestID) (*pbftv1.Receipt, error) {
	q := &pbftv1.ProveRequest{
		Subject: pbftv1.Subject_SUBJECT_RECEIPT, Op: []byte(id.Client), Number: id.Number, Nonce: make([]byte, 16),
	}
	proof, err := private.Of[privateapi.Client](r.client).Relay(ctx, q, nil)
	return proof.GetReceipt(), err
}

// The replica that keeps its stream has been retired too, and passes on a proof that both retired keys have signed.
func TestARetiredMemberCannotPassOnTheSignatureOfAnother(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for _, closed := range []bool{true, false} {
		t.Run(fmt.Sprint("the other stream is closed: ", closed), func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				r := prepareRetirement(t, pbftclient.AllStreams)
				for _, f := range r.fronts {
					f.block()
				}
				r.changeKeys()
				if closed {
					r.fronts[2].server.Stop()
				}
				time.Sleep(6 * time.Second)

				r.twin.StopReplica(0)
				r.twin.StopReplica(3)
				r.fronts[1].tamperAs(func(out *wire.SessionResponse) { out.Info = nil })
				r.fronts[1].standFor(r.twin, 1)
				r.fronts[1].unblock()

				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				receipt, err := r.proveReceipt(ctx, r.forged)
				if err == nil || !strings.Contains(err.Error(), "still members") {
					t.Errorf("got a receipt for %q, and the error %v; want the members to be in doubt", receipt.GetOp(), err)
				}
			})
		})
	}
}

// The replicas within reach collect the signatures of the others.
func TestProofsNeedNoQuorumWithinReach(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	cuts := map[string]func(*keyedFront){
		"closed": func(f *keyedFront) { f.server.Stop() },
		"silent": (*keyedFront).block,
	}

	for name, cut := range cuts { //maporder: each for itself
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				r := prepareRetirement(t, pbftclient.AllStreams)
				session, err := r.client.Session(r.client.ID())
				check(t, err)
				written, err := session.Submit(deadline(t), []byte("put k new"))
				check(t, err)

				cut(r.fronts[1])
				cut(r.fronts[2])
				time.Sleep(10 * time.Second)

				began := time.Now()
				result, proof, err := session.ReadProved(deadline(t), []byte("get k"))
				if err != nil || string(result.Value) != "new" || proof.GetAnswer() == nil {
					t.Errorf("got %q, %v; want a signed answer with the new value", result.Value, err)
				}

				receipt, err := r.proveReceipt(deadline(t), pbftclient.RequestID{Client: r.client.ID(), Number: written.Number})
				if err != nil || string(receipt.GetOp()) != "put k new" {
					t.Errorf("got a receipt for %q, %v; want that of the write", receipt.GetOp(), err)
				}
				if took := time.Since(began); took > 3*time.Second {
					t.Errorf("the proofs took %v, so the client has waited for replicas that are out of reach", took)
				}
			})
		})
	}
}

// The client hears of the change only from the round that is to confirm the signers of the proof.
func TestAProofIsFetchedAgainIfTheMembersHaveChanged(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := prepareRetirement(t, pbftclient.AllStreams)
		written, err := r.client.Submit(deadline(t), []byte("put k new"))
		check(t, err)
		for _, f := range r.fronts {
			f.tamperAs(func(out *wire.SessionResponse) { out.Info = nil })
		}
		r.change(func(c *config.Config) { c.MaxBatch /= 2 })
		time.Sleep(6 * time.Second)

		receipt, err := r.proveReceipt(deadline(t), pbftclient.RequestID{Client: r.client.ID(), Number: written.Number})
		if err != nil || string(receipt.GetOp()) != "put k new" || receipt.GetEpoch() != 1 {
			t.Errorf("got a receipt of epoch %d for %q, %v; want that of the write", receipt.GetEpoch(), receipt.GetOp(), err)
		}
		if n := takeWork(r.fronts)["Prove"]; n < 2 {
			t.Errorf("the client has asked for %d proofs, so it has accepted one that only the old members verify", n)
		}
	})
}

func TestAClientThatIsLeftBehindFailsAtOnceWhileTheReplicasAreDown(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := prepareRetirement(t, pbftclient.AllStreams)
		client := r.real.AdminClient()
		r.seal()
		testport.Until(t, "the client has noticed the seal", func() bool {
			_, err := client.IDs(deadline(t), "admin")
			return errors.Is(err, pbftclient.ErrOutdatedConfig)
		})

		r.real.Stop()
		time.Sleep(time.Minute)

		began := time.Now()
		_, err := client.IDs(deadline(t), "admin")
		if took := time.Since(began); !errors.Is(err, pbftclient.ErrOutdatedConfig) || took > time.Second {
			t.Errorf("got %v after %v; want ErrOutdatedConfig at once", err, took)
		}
	})
}

func TestTheHistoryNeedsNoQuorumWhileEnoughStreamsStayOpen(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := prepareRetirement(t, pbftclient.AllStreams)
		r.fronts[1].server.Stop()
		r.fronts[2].server.Stop()
		time.Sleep(10 * time.Second)

		began := time.Now()
		for executed, err := range r.client.History(deadline(t), 1) {
			if err != nil || string(executed.Op) != "put k true" || time.Since(began) > time.Second {
				t.Errorf("got %q, %v after %v; want the first write at once", executed.Op, err, time.Since(began))
			}
			break
		}
	})
}

func TestTheHistoryWaitsForStreamsThatAreReopening(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := prepareRetirement(t, pbftclient.OneStream)
		time.Sleep(10 * time.Second)
		for _, f := range r.fronts[1:] {
			f.block()
			time.AfterFunc(time.Second, f.unblock)
		}
		r.fronts[0].server.Stop()
		time.Sleep(100 * time.Millisecond)

		for _, err := range r.client.History(deadline(t), 1) {
			check(t, err)
		}
	})
}
