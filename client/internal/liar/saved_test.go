//go:build linux && !quick

package liar_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// editsEach is the number of edited files that a seed makes of each proof.
const editsEach = 25

// A statement is what all verifiers report about a valid file. Its fields are named as by "pbft verify --json".
type statement struct {
	Client, Subject  string
	Number, N, Epoch uint64
	Op               string `json:"operation_base64"`
	Result           string `json:"result_base64"`
}

// A verdict is all that a verifier reports. The fields after Signers come only from the command.
type verdict struct {
	Valid bool
	statement
	Signers []int

	Kind, Caller, Nonce string
	Digest              string    `json:"result_digest"`
	Agreed              time.Time `json:"agreed_time"`
	ExecutedBy          time.Time `json:"executed_by"`
}

// A savedProof is a proof that a client has returned, together with the truth.
type savedProof struct {
	message    proto.Message
	op, result string
	began      time.Time // began is a time at which the request had not been sent.
	verdict    verdict
}

// A proofTrial has the verifiers judge edited proofs.
type proofTrial struct {
	t        *testing.T
	founding *config.Config
	proofs   []savedProof
	edits    [][]byte

	file      string // file is the path of the founding configuration.
	libraries map[string]*loader
}

func TestALiarCannotDeceiveTheVerifiers(t *testing.T) {
	needLoaders(t)
	eachSeed(t, func(t *testing.T, seed uint64) {
		p := &proofTrial{t: t}
		testport.Simulate(t, func(t *testing.T) { p.gather(newTrial(t, seed, "register", goDistance)) })
		if t.Failed() {
			return
		}

		p.startVerifiers()
		for i := range p.proofs {
			p.checkGenuine(&p.proofs[i])
		}

		accepted := 0
		for _, text := range p.edits {
			v, err := p.judge(text)
			if v.Valid {
				accepted++
				err = errors.Join(err, p.checkTruth(v))
			}
			if err != nil {
				t.Fatalf("%v\nthe file is: %s", err, text)
			}
		}
		t.Logf("%d of %d edited proofs are still valid", accepted, len(p.edits))
	})
}

// gather gets proofs of each kind, from before and after a change of members, and has the liar edit them.
func (p *proofTrial) gather(x *trial) {
	p.founding = x.config
	x.patience = time.Minute
	client := x.launchGo(p.founding, user, false).(*goProgram)
	defer client.close()

	save := func(ctx context.Context) error { return p.save(ctx, client.c, x.newOp()) }
	x.step("saving proofs", save)
	x.replaceLeaver()
	x.step("saving proofs with a chain", save)

	random := x.random("edits")
	for _, proof := range slices.Repeat(p.proofs, editsEach) {
		other := p.proofs[random.IntN(len(p.proofs))]
		p.edits = append(p.edits, must(x.liar.Edit(proof.message, other.message)))
	}
}

// save makes a write and a read, and keeps a receipt, a dated receipt and an answer.
func (p *proofTrial) save(ctx context.Context, c *pbftclient.Client, op string) error {
	began := time.Now()
	s := must(c.Session(user + "/saver"))
	r, receipt, err := s.SubmitProved(ctx, []byte(op))
	if err != nil {
		return err
	}
	dated, err := private.Of(s).DatedReceipt(ctx, r.Number)
	if err != nil {
		return err
	}
	_, read, err := s.ReadProved(ctx, []byte(countOp))
	if err != nil {
		return err
	}

	var answer proto.Message = read.GetAnswer()
	if read.GetAnswer() == nil {
		answer = read.GetReceipt() // The read had to be ordered.
	}
	count := op[len("write "):] // There are no other writes.
	p.proofs = append(p.proofs,
		savedProof{message: receipt, op: op, result: count},
		savedProof{message: dated, op: op, result: count, began: began},
		savedProof{message: answer, op: countOp, result: count},
	)
	return nil
}

func (p *proofTrial) startVerifiers() {
	dir := p.t.TempDir()
	write := func(name string, text []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, text, 0o600); err != nil {
			p.t.Fatal(err)
		}
		return path
	}
	p.file = write("pbft.yaml", must(p.founding.YAML()))

	keyFile := filepath.Join(dir, "user.pem")
	must(keys.MakeKey(keyFile))
	p.libraries = map[string]*loader{}
	for _, name := range []string{"loader-python", "loader-typescript"} {
		p.libraries[name] = startLoader(filepath.Join(*loaders, name), write(name, libraryFile(p.founding)), keyFile, user)
		p.t.Cleanup(p.libraries[name].kill)
	}
}

// checkGenuine checks that the verifiers accept a proof as it was saved, and records what they say.
func (p *proofTrial) checkGenuine(proof *savedProof) {
	text := must(wire.Marshaler{}.Marshal(proof.message))
	v, err := p.judge(text)
	inBase64 := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	if err != nil || !v.Valid || v.Op != inBase64(proof.op) || v.Result != inBase64(proof.result) {
		p.t.Fatalf("got %+v and %v, want %q with the result %q\nthe file is: %s", v, err, proof.op, proof.result, text)
	}
	proof.verdict = v
}

// judge returns the command's verdict on a file, and an error unless the libraries agree with it.
func (p *proofTrial) judge(text []byte) (v verdict, _ error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), testport.Patience)
	defer cancel()

	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(*loaders, "pbft"), "verify", "-", "--json", "-c", p.file)
	cmd.Stdin = bytes.NewReader(text)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	_ = json.Unmarshal(out, &v) // A file that cannot be parsed gets no verdict.
	if cmd.ProcessState == nil || !cmd.ProcessState.Exited() || v.Valid != (err == nil) ||
		bytes.Contains(stderr.Bytes(), []byte("goroutine ")) {
		return v, fmt.Errorf("the command has ended with %w: %s%s", err, out, &stderr)
	}

	var want verdict
	if v.Valid && v.Agreed.IsZero() { // The libraries refer dated receipts to the command.
		want = verdict{Valid: true, statement: v.statement, Signers: v.Signers}
	}
	for name, library := range p.libraries { //maporder: independent checks
		r, err := library.do(ctx, operation{Action: "verify", Op: string(text)}, nil)
		if err != nil {
			return v, fmt.Errorf("%s has failed: %w", name, err)
		}

		var got verdict
		if err := json.Unmarshal([]byte(r.Result), &got); err != nil || !reflect.DeepEqual(got, want) {
			return v, fmt.Errorf("DISAGREED: %s says %s, but the command says %s%s", name, r.Result, out, &stderr)
		}
	}
	return v, nil
}

// checkTruth checks that a verdict says no more than that on some genuine proof.
func (p *proofTrial) checkTruth(v verdict) error {
	for _, proof := range p.proofs {
		want := proof.verdict
		if v.Digest != "" { // Anybody can replace a result with its digest.
			want.Result = ""
			want.Digest = fmt.Sprintf("%x", [32]byte(p.founding.ClusterID.ValueDigest([]byte(proof.result))))
		}
		want.Signers, want.ExecutedBy = v.Signers, v.ExecutedBy
		if !reflect.DeepEqual(v, want) {
			continue
		}

		if v.ExecutedBy.Before(proof.began.Truncate(time.Microsecond)) {
			return falsehood("it is certain that a request from %v had been executed by %v", proof.began, v.ExecutedBy)
		}
		return nil
	}
	return falsehood("no genuine proof says %+v", v)
}
