//go:build !quick

package command

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// datedOf returns what "pbft receipt --dated" prints on standard output.
func (r *running) datedOf(t *testing.T, args ...string) string {
	t.Helper()
	b := newTestbed("")
	b.want(t, exitOK, append([]string{"receipt", "--dated", "-c", r.file}, args...)...)
	return b.stdout.String()
}

// A datedVerdict is a part of the output of verify --json.
type datedVerdict struct {
	Signers     []int
	N           uint64
	Result      string
	ExecutedBy  time.Time `json:"executed_by"`
	EarlyClocks time.Time `json:"early_clocks"`
	Agreed      time.Time `json:"agreed_time"`
}

func verifyDated(t *testing.T, text, file string) (v datedVerdict) {
	t.Helper()
	b := newTestbed(text)
	b.want(t, exitOK, "verify", "-", "--json", "-c", file)
	if err := json.Unmarshal(b.stdout.Bytes(), &v); err != nil {
		t.Fatal(err)
	}
	return v
}

func parseAnswer(text string) *pbftv1.Answer {
	return sure(signedanswer.ParseSaved([]byte(text))).Answer
}

func wantBetween(t *testing.T, what string, got, from, until time.Time) {
	t.Helper()
	if got.Before(from.Truncate(time.Microsecond)) || got.After(until) {
		t.Errorf("%s is %v, want a time between %v and %v", what, got, from, until)
	}
}

func TestADatedReceiptProvesWhenARequestWasExecuted(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 8")
		alice := r.grantAlice(t)
		time.Sleep(time.Second)
		sent := time.Now()
		bid := func() (id struct{ Client, Number any }) {
			out := r.want(t, exitOK, alice, "submit", "--json", "--idempotency-key", "bid", "put bid 5\nagreed time: never")
			in := json.NewDecoder(strings.NewReader(out))
			in.UseNumber()
			if err := in.Decode(&id); err != nil {
				t.Fatal(err)
			}
			return id
		}
		bid()
		answered := time.Now()

		time.Sleep(time.Minute)
		r.want(t, exitOK, alice, "submit", "put later 1")
		repeat := bid()
		client, number := fmt.Sprint(repeat.Client), fmt.Sprint(repeat.Number)

		asked := time.Now()
		text := r.datedOf(t, alice, client, number)
		verdict := verifyDated(t, text, r.file)
		wantBetween(t, "the agreed time", verdict.Agreed, sent, answered)
		wantBetween(t, "the certain time", verdict.ExecutedBy, asked, time.Now())
		wantVerdict(t, text, r.file, exitOK, "number: "+number, "operation_base64: ", "result: OK\ncertainly")
		if len(verdict.Signers) != 4 {
			t.Errorf("the signers are %v, want all voters", verdict.Signers)
		}

		public, _, _ := ed25519.GenerateKey(nil)
		carol := pbftclient.Grant{Name: "carol", Key: [32]byte(public), IDs: 1, Rights: pbftclient.RightRead}
		grant := sure(r.AdminClient().Grant(t.Context(), carol))
		admin := request.AdminID(request.Key(r.Admin.Public().(ed25519.PublicKey)))
		wantVerdict(t, r.datedOf(t, admin, fmt.Sprint(grant.Number)), r.file, exitOK, "kind: a change of")
		r.wants(t, exitNotExecuted, "has not been executed", "receipt", "--dated", "alice/b", "9")
		r.want(t, exitRefused, "--key", r.grantKey(t, "bob", "--rights", "submit"), "receipt", "--dated", client, number)
		startCluster(t, "").wants(t, exitUsage, "needs replicas with keys", "receipt", "--dated", "admin", "7")

		r.Stop()
		for _, change := range []func(*pbftv1.Answer){
			func(a *pbftv1.Answer) { a.Result = bytes.Replace(a.GetResult(), []byte("alice"), []byte("alica"), 1) },
			func(a *pbftv1.Answer) { a.Result[len(a.GetResult())-1]++ },
			func(a *pbftv1.Answer) { a.Signatures = a.GetSignatures()[:1] },
			func(a *pbftv1.Answer) {
				for _, s := range a.GetSignatures() {
					s.TimeUs--
				}
			},
		} {
			a := parseAnswer(text)
			change(a)
			wantVerdict(t, string(sure(wire.Marshaler{}.Marshal(a))), r.file, exitFailed, "is not valid")
		}

		_, asAnswer := pbftclient.VerifyAnswer(r.Config, parseAnswer(text))
		_, asReceipt := pbftclient.ParseReceipt([]byte(text))
		wantAll(t, fmt.Sprint(asAnswer), "it is a dated receipt")
		wantAll(t, fmt.Sprint(asReceipt), "it is a dated receipt")
	})
}

func TestADatedReceiptHoldsNoByteOfAnotherRequestInItsBatch(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv")
		s := sure(r.Client("alice").Session("alice"))
		rival := sure(r.Client("rival").Session("rival"))
		sure(rival.Submit(t.Context(), []byte("put sealed-bid 987654")))
		testport.Spread(t, r.Config.Nodes, 10*time.Millisecond)

		// The neighbours have a secret in the operation or in the result, and half of them come from the same client.
		var writers sync.WaitGroup
		var ours pbftclient.Result
		var theirs [24]pbftclient.Result
		for i := range theirs {
			op := []string{"get sealed-bid", "put sealed-bid 987654"}[i/2%2]
			writers.Go(func() { theirs[i] = sure([]*pbftclient.Session{s, rival}[i%2].Submit(t.Context(), []byte(op))) })
			if i == len(theirs)/2 {
				writers.Go(func() { ours = sure(s.Submit(t.Context(), []byte("put ours 1"))) })
			}
		}
		writers.Wait()
		neighbours := 0
		for _, other := range theirs {
			if other.N == ours.N {
				neighbours++
			}
		}
		if neighbours == 0 {
			t.Fatalf("the request is alone in batch %d", ours.N)
		}

		// Apart from the signatures and the nonce, the whole file follows from the request and the cluster's keys.
		text := r.datedOf(t, "alice", fmt.Sprint(ours.Number))
		got := parseAnswer(text)
		id := r.Config.ClusterID
		agreed := verifyDated(t, text, r.file).Agreed
		own := &pbftv1.Receipt{
			Client: "alice", Number: ours.Number, N: ours.N, Kind: pbftv1.RequestKind_REQUEST_KIND_OPERATION,
			Op: []byte("put ours 1"), Result: []byte("OK"),
		}
		want := &pbftv1.Answer{
			ClusterId: id[:], Voters: 4, VotersDigest: got.GetVotersDigest(), Subject: pbftv1.Subject_SUBJECT_DATED_RECEIPT,
			Nonce: got.GetNonce(), Op: []byte("alice"), Signatures: got.GetSignatures(),
			Result: signedanswer.DatedReceipt{Receipt: own, AgreedUS: agreed.UnixMicro()}.Encode(id),
		}
		if !proto.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		for _, secret := range []string{"rival", "sealed-bid", "987654"} {
			if bytes.Contains(sure(proto.Marshal(got)), []byte(secret)) {
				t.Errorf("the receipt discloses %q", secret)
			}
		}
	})
}

func TestReplicasAndProxiesProveDatedReceipts(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 8")
		web := r.grantKey(t, "web", "--rights", "submit")
		client := &http.Client{Transport: testport.Transport()}
		url := "http://" + r.serveProxy(t, web)
		call := func(path, body string) string { return post(t, client, url+path, body) }
		wantAll(t, call("/request", `{"id":[7,1],"data":"put bid 5"}`), "200 {")
		id := regexp.MustCompile(`"id":\[(\d+),(\d+)`).FindStringSubmatch(call("/request", `{"data":"put bid 6"}`))
		wantVerdict(t, r.datedOf(t, "--key", web, id[1], id[2]), r.file, exitOK, "client: web/", "put bid 6")

		q := question(pbftv1.Subject_SUBJECT_DATED_RECEIPT, "web/7")
		body := string(sure(wire.Marshaler{}.Marshal(q)))
		replica := pbftv1.NewClusterServiceClient(r.Conn(0))
		for _, stopped := range []int{-1, 3} {
			if stopped >= 0 {
				r.StopReplica(stopped)
			}
			direct := string(sure(wire.Marshaler{}.Marshal(sure(replica.Prove(t.Context(), q)))))
			for _, text := range []string{direct, strings.TrimPrefix(call("/v1/prove", body), "200 ")} {
				if verdict := verifyDated(t, text, r.file); len(verdict.Signers) < 3 || verdict.Result != "OK" {
					t.Errorf("got %+v, want the result with 2f+1 signatures", verdict)
				}
			}
		}

		q.Number++
		wantAll(t, call("/v1/prove", string(sure(wire.Marshaler{}.Marshal(q)))), "404 {")
		q.Number--
		r.StopReplica(2)
		if a := sure(replica.Prove(t.Context(), q)).GetAnswer(); len(a.GetSignatures()) != 2 {
			t.Errorf("two replicas have made %v", a)
		}

		_, err := pbftv1.NewClusterServiceClient(startCluster(t, "").Conn(0)).Prove(t.Context(), q)
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a cluster without keys has answered %v", err)
		}
	})
}

func TestADatedReceiptKeepsItsAgreedTimeAcrossChangesOfMembersAndRestarts(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 8", "durability: disk", "ckpt_interval: 8")
		founding := tempConfig(t, sure(os.ReadFile(r.file)))
		alice := r.grantAlice(t)
		large := strings.Repeat("v", 300_000)
		r.StopReplica(3) // It will have to get the batches from its peers.
		r.want(t, exitOK, alice, "submit", "--client", "alice/a", "--number", "1", "put large "+large)
		r.want(t, exitOK, alice, "submit", "--client", "alice/a", "--number", "2", "get large")
		first := verifyDated(t, r.datedOf(t, "alice/a", "2"), founding)

		// The request leaves the client table, and the replicas read its batch from their disks.
		r.want(t, exitOK, alice, "retire", "alice/a")
		for range 40 {
			r.want(t, exitOK, alice, "submit", "put a b")
		}
		r.Restart(3)
		r.WaitReady(3)
		r.Stop()
		r.RestartAll()
		for i := range 4 {
			keyFile(t, r.Keys[i]+".next")
			r.want(t, exitOK, "member", "key", fmt.Sprint(i), "--write")
		}
		r.want(t, exitOK, "member", "add", freeAddr(t), keyFile(t, t.TempDir()+"/replica-4.pem"), "--write")
		r.StopReplica(0)

		text := r.datedOf(t, "alice/a", "2")
		for _, file := range []string{founding, r.file} {
			late := verifyDated(t, text, file)
			if !late.Agreed.Equal(first.Agreed) || late.N != first.N || late.Result != large || len(late.Signers) != 3 {
				t.Errorf("%v have signed batch %d at %v with %d bytes, want batch %d at %v",
					late.Signers, late.N, late.Agreed, len(late.Result), first.N, first.Agreed)
			}
		}
		wantVerdict(t, r.datedOf(t, "alice/a", "1"), founding, exitOK, "operation: put large "+large+"\n")

		a := parseAnswer(text)
		a.Chain = nil
		wantVerdict(t, string(sure(wire.Marshaler{}.Marshal(a))), founding, exitFailed)
	})
}

// A dispute comes long after the deadline, when a new receipt would prove nothing.
func TestALaterFileVerifiesADatedReceiptWhileItHasEnoughSigners(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.want(t, exitOK, r.grantAlice(t), "submit", "--number", "1", "bid 5")
		text := r.datedOf(t, "alice", "1")
		first := verifyDated(t, text, r.file)

		replaceKey := func(signer int) {
			i := first.Signers[signer]
			keyFile(t, r.Keys[i]+".next")
			r.want(t, exitOK, "member", "key", fmt.Sprint(i), "--write")
		}
		replaceKey(0)
		replaceKey(1)
		if later := verifyDated(t, text, r.file); len(later.Signers) != 2 || later.ExecutedBy.Before(first.ExecutedBy) {
			t.Errorf("the later file gives %+v, want two signers and no earlier time than in %+v", later, first)
		}

		replaceKey(2)
		wantVerdict(t, text, r.file, exitFailed, "docs/reference/configuration.md")
	})
}

// aliceDated returns the dated receipt of a write by Alice, and the replicas' keys.
func (r *running) aliceDated(t *testing.T) (text string, signers []ed25519.PrivateKey) {
	t.Helper()
	r.want(t, exitOK, r.grantAlice(t), "submit", "--number", "1", "bid 5")
	for _, file := range r.Keys {
		signers = append(signers, sure(keys.ReadKey(file)))
	}
	return r.datedOf(t, "alice", "1"), signers
}

func TestTheCertainTimeIsNeverLongBeforeTheAgreedTime(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		genuine, signers := r.aliceDated(t)
		agreed := verifyDated(t, genuine, r.file).Agreed
		withClocks := func(clock time.Time) string {
			a := parseAnswer(genuine)
			for _, s := range a.GetSignatures() {
				s.TimeUs = clock.UnixMicro()
				dated := signedanswer.Dated(signedanswer.Statement(r.Config.ClusterID, a), s.GetN(), s.GetTimeUs())
				signed := crypto.SignedBytes(r.Config.ClusterID, signedanswer.Tag, dated)
				s.Signature = ed25519.Sign(signers[s.GetReplica()], signed)
			}
			return string(sure(wire.Marshaler{}.Marshal(a)))
		}

		earliest := agreed.Add(-250 * time.Millisecond)
		for _, clock := range []time.Time{agreed.Add(-time.Hour), earliest.Add(-time.Microsecond)} {
			text := withClocks(clock)
			verdict := verifyDated(t, text, r.file)
			if !verdict.ExecutedBy.Equal(earliest) || !verdict.EarlyClocks.Equal(clock) {
				t.Errorf("clocks at %v have backdated the receipt: got %+v, want the certain time %v", clock, verdict, earliest)
			}

			shown := clock.UTC().Format("2006-01-02T15:04:05.000000Z")
			wantVerdict(t, text, r.file, exitOK, "\n  the signers' clocks say "+shown, "warning: the signers' clocks say")
		}

		b := newTestbed(withClocks(earliest))
		b.want(t, exitOK, "verify", "-", "-c", r.file)
		if output := b.stdout.String() + b.stderr.String(); strings.Contains(output, "clocks say") {
			t.Errorf("clocks that a primary's early stamp explains are called too early:\n%s", output)
		}
	})
}

func TestClocksWithoutAValidSignatureDoNotDateAReceipt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		genuine, _ := r.aliceDated(t)
		want := verifyDated(t, genuine, r.file)

		a := parseAnswer(genuine)
		for i := range uint32(2) {
			a.Signatures = append(a.GetSignatures(), &pbftv1.AnswerSignature{Replica: i, N: want.N, TimeUs: 1})
		}
		got := verifyDated(t, string(sure(wire.Marshaler{}.Marshal(a))), r.file)
		if !got.ExecutedBy.Equal(want.ExecutedBy) {
			t.Errorf("unsigned clocks have backdated the receipt from %v to %v", want.ExecutedBy, got.ExecutedBy)
		}
	})
}

func TestVerifySaysWhichSettingsItsRangeAssumes(t *testing.T) {
	t.Parallel()
	const dir = "testdata/dated/"
	receipt := string(sure(os.ReadFile(dir + "receipt.json")))
	wantVerdict(t, receipt, dir+"pbft.yaml", exitOK, "max_drift 5s and view_change_timeout 2s")

	cfg := sure(config.Parse("pbft.yaml", sure(os.ReadFile(dir+"pbft.yaml"))))
	cfg.MaxDrift = 30 * time.Second
	tuned := tempConfig(t, sure(cfg.YAML()))
	wantVerdict(t, receipt, tuned, exitOK, "and 2027-01-04T12:56:00.425407Z;", "max_drift 30s and view_change_timeout 2s")

	b := newTestbed(receipt)
	b.want(t, exitOK, "verify", "-", "--json", "-c", tuned)
	wantAll(t, b.stdout.String(), `"assumed_max_drift_s":30,"assumed_view_change_timeout_s":2`)
}

// The sample was signed after a replica had changed its key. It must never be written anew.
func TestASavedDatedReceiptStaysValid(t *testing.T) {
	t.Parallel()
	const dir = "testdata/dated/"
	wantVerdict(t, string(sure(os.ReadFile(dir+"receipt.json"))), dir+"pbft.yaml", exitOK,
		string(sure(os.ReadFile(dir+"verdict.txt"))))
}
