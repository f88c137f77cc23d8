//go:build !quick

package replicatest

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/testing/stubprogram"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A programLab deploys programs through the bare API, without the checks of the Go client.
type programLab struct {
	*Cluster
	number uint64
	active crypto.Digest
}

// startProgramLab starts a cluster with the smallest limits that a large program has to pass.
func startProgramLab(t *testing.T, name string) *programLab {
	return &programLab{Cluster: StartApp(t, stubprogram.New, Options{Keys: true, Settings: map[string]string{
		"state_machine": name, "ckpt_interval": "4", "max_batch_bytes": "260 KiB", "max_cached_result": "64",
		"history_bytes": "1 MiB",
	}})}
}

func largestProgram(name any) string {
	return fmt.Sprint(name, "\n", strings.Repeat("#", request.MaxProgram))[:request.MaxProgram]
}

func nameOf(source string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(source))) }

func (l *programLab) propose(source string) error {
	l.number++
	op := (&request.Program{From: l.active, Source: source}).AppendOp(nil)
	session := request.SignedSession(l.Config.ClusterID, 0, op)
	g := request.Group{Client: "admin/lab", Session: session, Requests: []request.Request{
		{Number: l.number, Kind: request.KindConfig, Op: op, ClientTime: request.NoClientTime},
	}}
	signature := request.SignGroup(crypto.NewSigner(l.Admin), l.Config.ClusterID, g.AppendSigned(nil))

	reply, err := pbftv1.NewClientServiceClient(l.Conn(1)).Submit(l.t.Context(), &pbftv1.SubmitRequest{
		Client: g.Client, Number: l.number, Kind: pbftv1.RequestKind_REQUEST_KIND_CONFIG,
		Op: op, Signature: signature[:],
	})
	if _, approved := rules.ApprovedIn(string(reply.GetResult())); err == nil && !approved {
		return fmt.Errorf("the proposal got %v", reply)
	}
	return err
}

// deploy proposes a program, and waits for its activation without sending another request.
func (l *programLab) deploy(source string) {
	l.t.Helper()
	check(l.t, l.propose(source))
	l.active = sha256.Sum256([]byte(source))
	l.awaitActive()
}

func (l *programLab) awaitActive() {
	l.t.Helper()
	for i := range l.nodes {
		l.await("the status names the program", func() bool { return l.Status(i).GetProgram().GetSha256() == l.active.Hex() })
	}
}

func (l *programLab) source(i int, name string) (string, error) {
	in := &pbftv1.GetProgramRequest{Sha256: name}
	out, err := pbftv1.NewClusterServiceClient(l.Conn(i)).GetProgram(l.t.Context(), in)
	return string(out.GetSource()), err
}

func (l *programLab) proposals() int {
	in := &pbftv1.ListProposalsRequest{Enacted: true}
	out, err := pbftv1.NewProposalServiceClient(l.Conn(0)).ListProposals(l.t.Context(), in)
	check(l.t, err)
	return len(out.GetProposals())
}

// restore replaces the cluster with one that begins with a backup of its state and history.
func (l *programLab) restore() {
	var file bytes.Buffer
	withHistory := pbftbackup.Options{History: pbftbackup.WithHistory}
	_, err := pbftbackup.Write(l.t.Context(), l.AdminClient(), l.Config, &file, withHistory)
	check(l.t, err)
	l.Stop()

	next := *l.Config
	next.ClusterID = crypto.ClusterID{1}
	next.DataDir = l.t.TempDir()
	next.Sealed = nil
	done, err := replica.Restore(replica.RestoreOptions{
		Backup: &file, From: l.Config, Config: &next, KeyFiles: maps.Collect(slices.All(l.Keys)),
	})
	check(l.t, err)

	for _, r := range done.Replicas {
		next.Sealed = append(next.Sealed, r.Vote)
	}
	l.Config = &next
	l.RestartAll()
}

func TestTheSourceOfAnOldProgramOutlivesItsProposal(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		const programs = 24
		l := startProgramLab(t, rules.ProgramApp)
		for i := range programs {
			l.deploy(largestProgram(i))
		}
		if listed := l.proposals(); listed != 21 {
			t.Fatalf("the record has %d of the %d programs, want 21", listed, programs)
		}

		wantSource := func(when string) {
			t.Helper()
			l.awaitActive()
			for i := range l.nodes {
				l.await("the first source is available "+when, func() bool {
					got, _ := l.source(i, nameOf(largestProgram(0)))
					return got == largestProgram(0)
				})
			}
		}

		l.RestartAll()
		wantSource("after a restart")

		l.StopReplica(3)
		check(t, os.RemoveAll(l.DataDir(3)))
		l.Restart(3)
		l.WaitReady(3)
		wantSource("after the loss of a disk")

		l.seal(func(*config.Config) {})
		wantSource("after a seal")

		l.restore()
		wantSource("after a restore")
		l.deploy("the last one")
	})
}

// replayOnly fails the test if it has to execute a batch.
type replayOnly struct {
	stubprogram.App
	t *testing.T
}

func (a replayOnly) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	a.t.Errorf("batch %d was executed again", b.N)
	a.App.Apply(b, st, r)
}

func TestARestartRepeatsDeploymentsFromTheirEffects(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := startProgramLab(t, rules.ProgramApp)
		l.deploy("first")
		check(t, l.propose("fail on purpose"))
		l.deploy("second")
		l.deploy("third")
		l.CheckDeterminism()

		for _, n := range l.nodes {
			n.newApp = func() statemachine.StateMachine { return replayOnly{t: t} }
		}
		l.RestartAll()
		l.awaitActive()
	})
}

func TestTheAPIOfPrograms(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := startProgramLab(t, rules.ProgramApp)
		if got, err := l.source(0, ""); got != "" || err != nil {
			t.Errorf("before the first deployment, the source is %q and the error %v", got, err)
		}

		l.deploy(largestProgram("first"))
		if got, err := l.source(0, ""); got != largestProgram("first") {
			t.Errorf("the active source is %.20q (%v)", got, err)
		}
		for name, want := range map[string]codes.Code{"abcd": codes.InvalidArgument, nameOf("other"): codes.NotFound} {
			if _, err := l.source(0, name); status.Code(err) != want {
				t.Errorf("asking for %s gave %v, want %v", name, err, want)
			}
		}
		if listed := l.proposals(); listed != 1 {
			t.Errorf("%d proposals are listed, want the program's", listed)
		}

		l.Stop()
		next := *l.Config
		next.Epoch = 1
		next.MaxBatch = 512
		next.DataDir = t.TempDir()
		_, err := replica.Seal(replica.SealOptions{
			Dir: l.DataDir(0), Config: &next, KeyFile: l.Keys[0], StateMachine: stubprogram.New(),
		})
		if !strings.Contains(fmt.Sprint(err), "needs a max_batch of 256") {
			t.Errorf("a seal with larger batches gave %v", err)
		}
	})
}

func TestAnotherApplicationRefusesPrograms(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := startProgramLab(t, "ledger")
		_, askErr := l.source(0, "")
		for _, err := range []error{askErr, l.propose("first")} {
			if !strings.Contains(fmt.Sprint(err), "this cluster does not run programs") {
				t.Errorf("got the error %v, want one that names the cause", err)
			}
		}
	})
}
