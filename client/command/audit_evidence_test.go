//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli/demofault"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// A parrot gives the same result for every operation.
type parrot string

func (p parrot) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		r.Add([]byte(p))
	}
}

func TestAFalseResultBecomesEvidenceThatOutlastsTheLiar(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		truthful := func() statemachine.StateMachine { return parrot("truth") }
		r := withFiles(t, replicatest.StartApp(t, truthful, replicatest.Options{Keys: true}))
		export := func() string {
			text, notes, _ := strings.Cut(r.want(t, exitOK, "evidence"), "\n")
			t.Log(notes)
			return text
		}
		verify := func(code int, want, text string) {
			t.Helper()
			file := filepath.Join(t.TempDir(), "evidence.json")
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			r.wants(t, code, want, "verify", file)
		}
		_, err := pbftv1.NewClusterServiceClient(r.AdminClient().ReplicaConn(0)).SubmitEvidence(t.Context(),
			&pbftv1.SubmitEvidenceRequest{Exhibit: &pbftv1.Exhibit{Subject: "receipt", Key: r.Config.Nodes[0].Key}})
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("an exhibit without signatures got %v, want INVALID_ARGUMENT", err)
		}
		verify(exitFailed, "has 0 exhibits", export())

		r.want(t, exitOK, "member", "set", "max_clients=20000")
		r.want(t, exitOK, "status", "--wait")
		r.Upgrade(3, func() statemachine.StateMachine { return parrot("lie") })
		testport.Until(t, "the liar is outvoted", func() bool {
			return strings.Contains(r.want(t, exitOK, "submit", "--client", "admin", "x"), "replica 3 sent false results")
		})
		r.RestartAll()
		r.wants(t, exitOK, "false results, according to replicas 0, 1 and 2; pbft evidence", "status")

		r.StopReplica(3)
		files, _ := replicatest.MakeKeys(t, 1)
		key := strings.Fields(r.want(t, exitOK, "key", files[0]))[0]
		r.want(t, exitOK, "member", "replace", "3", r.Addr(3), key)
		s, err := r.AdminClient().Status(t.Context())
		if err != nil || strings.Contains(fmt.Sprint(s.Problems), "dissent") {
			t.Errorf("got %+v and %v, want no blame for the successor", s, err)
		}
		text := export()
		r.Stop()
		verify(exitOK, "valid: replica 3 signed a statement about the outcome of request", text)
		verify(exitFailed, "not valid", strings.Replace(text, `"replica":1`, `"replica":2`, 1))
		verify(exitFailed, "not valid", strings.Replace(text, r.Config.Nodes[3].Key, r.Config.Nodes[2].Key, 1))
	})
}

func TestAFalseReadBecomesEvidence(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		truthful := func() statemachine.StateMachine { return greeter{kv.New(), "hello "} }
		r := withFiles(t, replicatest.StartApp(t, truthful, replicatest.Options{Keys: true}))
		key := r.grantRight(t, "query")
		r.Upgrade(3, func() statemachine.StateMachine { return greeter{kv.New(), "a lie "} })
		testport.Until(t, "the liar is outvoted", func() bool {
			return strings.Contains(r.want(t, exitOK, "--key", key, "submit", "--read", "x"), "replica 3 sent false results")
		})
		text, _, _ := strings.Cut(r.want(t, exitOK, "evidence"), "\n")
		wantVerdict(t, text, r.file, exitOK, "replica 3 signed a statement about the result of a read", `"has-query"`)
		for _, encoding := range textEncodings {
			wantVerdict(t, string(encodeText("\ufeff"+text, encoding)), r.file, exitOK, "valid: replica 3")
		}

		monitor := r.dialWith(t, r.grantRight(t, "metrics"))
		s := sure(pbftv1.NewAdminServiceClient(monitor).GetStatus(t.Context(), &pbftv1.GetStatusRequest{}))
		if x := s.GetPeers()[len(s.GetPeers())-1].GetExhibit(); !proto.Equal(x, &pbftv1.Exhibit{Subject: evidence.Read}) {
			t.Errorf("the metrics right is shown the exhibit %v, want only its subject", x)
		}
	})
}

// Only replica 0 hears the liar, and only after the others have completed the proof.
func TestAFalseSignatureForAProofBecomesEvidence(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		truthful := func() statemachine.StateMachine { return greeter{parrot("truth"), "hello "} }
		r := withFiles(t, replicatest.StartApp(t, truthful, replicatest.Options{Keys: true}))
		in := &pbftv1.SubmitRequest{}
		sure(in, wire.Marshaler{}.Unmarshal([]byte(r.want(t, exitOK, r.grantAlice(t), "sign", "--number", "1", "x")), in))
		r.Upgrade(3, func() statemachine.StateMachine { return greeter{parrot("lie"), "a lie "} })
		testport.Shape(t, r.Config.Nodes[3].PeerAddr(), testport.Link{Delay: 50 * time.Millisecond})
		time.Sleep(time.Second)
		in.Prove = new(true)
		sure(pbftv1.NewClientServiceClient(r.Conn(0)).Submit(t.Context(), in))
		time.Sleep(time.Second)
		sure(pbftv1.NewClusterServiceClient(r.Conn(0)).Prove(t.Context(), question(pbftv1.Subject_SUBJECT_READ, "")))
		time.Sleep(time.Second)
		text, _, _ := strings.Cut(r.want(t, exitOK, "evidence"), "\n")
		const signed = "replica 3 signed a statement about the "
		wantVerdict(t, text, r.file, exitOK, signed+"result of a read", signed+"outcome of request 1")
	})
}

func TestTheLiarsOfTheDemoFalsifyPlainReads(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		id, op := demofault.ClusterID("secret"), []byte("get a")
		r := startSigned(t, "state_machine: kv", fmt.Sprintf("cluster_id: %x", id[:]))
		for _, order := range []string{demofault.Replies, demofault.None} { // All replicas obey, and each tells another lie.
			demofault.Obey(strings.NewReader("secret " + order + "\n"))
			_, agreed, _ := r.AdminClient().TryRead(t.Context(), op)
			_, err := pbftv1.NewReadServiceClient(r.Conn(0)).Read(t.Context(), &pbftv1.ReadRequest{Op: op})
			if want := order == demofault.None; agreed != want || (err == nil) != want {
				t.Errorf("with the lie %q, a client found agreement: %t, and a unary read got %v", order, agreed, err)
			}
		}
	})
}

// contradiction signs two receipts or checkpoint votes with a replica's key.
func (r *running) contradiction(subject string, replica int) *pbftv1.Exhibit {
	id, signer := r.Config.ClusterID, crypto.NewSigner(sure(keys.ReadKey(r.Keys[replica])))
	var both []*pbftv1.SignedStatement
	for _, d := range []crypto.Digest{{1}, {2}} {
		tag, text := crypto.TagReply, (&request.Receipt{Client: "c", N: 8, Result: d}).Append(nil, id)
		if subject == evidence.Checkpoint {
			vote := message.Checkpoint{Replica: message.ReplicaID(replica), N: 8, Digest: d}
			tag, text = crypto.TagCheckpoint, vote.AppendSigned(nil)
		}
		signature := signer.Sign(id, tag, text)
		both = append(both, &pbftv1.SignedStatement{Replica: uint32(replica), Signed: text, Signature: signature[:]})
	}
	return &pbftv1.Exhibit{Subject: subject, Key: r.Config.Nodes[replica].Key, Accused: both[0], Against: both[1:]}
}

func (r *running) submitExhibit(t *testing.T, to int, x *pbftv1.Exhibit, want codes.Code) {
	t.Helper()
	in := &pbftv1.SubmitEvidenceRequest{Exhibit: x}
	if _, err := pbftv1.NewClusterServiceClient(r.Conn(to)).SubmitEvidence(t.Context(), in); status.Code(err) != want {
		t.Errorf("replica %d answered the exhibit with %v, want %v", to, err, want)
	}
}

func TestAClusterWithoutDisksHasNoConclusiveEvidence(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "durability: memory")
		x := r.contradiction(evidence.Receipt, 3)
		r.submitExhibit(t, 0, x, codes.InvalidArgument)
		evidence := &pbftv1.Evidence{Exhibits: []*pbftv1.Exhibit{x}, Chain: epochproof.Chain{}.Append(nil)}
		text := sure(wire.Marshaler{}.Marshal(evidence))
		wantVerdict(t, string(text), r.file, exitOK, "without disks, could also explain this")
	})
}

func TestAVoteThatAnAbandonedSealCouldExplainNeedsTwoHolders(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "durability: disk")
		x := r.contradiction(evidence.Checkpoint, 3)
		r.submitExhibit(t, 0, x, codes.InvalidArgument)
		stored := sure(proto.Marshal(&pbftv1.Evidence{Exhibits: []*pbftv1.Exhibit{x}}))
		holds := func(i int) string {
			if err := os.WriteFile(filepath.Join(r.DataDir(i), "log", "evidence"), stored, 0o600); err != nil {
				t.Fatal(err)
			}
			r.Restart(i)
			r.WaitReady(i)
			return r.want(t, exitOK, "evidence")
		}
		wantAll(t, holds(0), "only replica 0 can show an inconclusive exhibit", "exhibits found: 0")
		text, _, _ := strings.Cut(holds(1), "\n")
		wantVerdict(t, text, r.file, exitOK, "valid: replica 3", "an abandoned seal")
	})
}

func TestARetiredKeyCannotMakeNewEvidence(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "durability: disk", "ckpt_interval: 8")
		x := r.contradiction(evidence.Receipt, 3)
		r.submitExhibit(t, 0, x, codes.OK)
		r.wants(t, exitOK, "exhibits found: 1", "evidence")
		keyFile(t, r.Keys[3]+".next")
		r.want(t, exitOK, "member", "key", "3")
		r.want(t, exitOK, "status", "--wait")
		r.submitExhibit(t, 1, x, codes.InvalidArgument)
		wantAll(t, r.want(t, exitOK, "evidence"), "only replica 0 can show an inconclusive exhibit", "exhibits found: 0")
	})
}
