//go:build !quick

package command

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// Anyone who has the replicas' public keys can verify a receipt, and can detect one that has been altered.
func TestAReceiptProvesAnOperationOffline(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.want(t, exitOK, "submit", "--client", "admin", "--number", "7", "put colour green")
		text := r.want(t, exitOK, "receipt", "admin", "7")
		r.wants(t, exitNotExecuted, "request 8 of client \"admin\" has not been executed yet", "receipt", "admin", "8")
		r.wants(t, exitUsage, `the number must be`, "receipt", "admin", "x")

		r.StopReplica(3) // The remaining replicas can still sign.
		r.want(t, exitOK, "receipt", "admin", "7")
		for i := range 3 {
			r.StopReplica(i)
		}
		dir := t.TempDir()
		verify := func(code int, want, receipt string) {
			t.Helper()
			file := filepath.Join(dir, "receipt.json")
			if err := os.WriteFile(file, []byte(receipt), 0o600); err != nil {
				t.Fatal(err)
			}
			r.wants(t, code, want, "verify", file)
		}
		verify(exitOK, "client: admin\nnumber: 7\n", text)
		verify(exitOK, "operation: put colour green\nresult: 0\n", text)
		for _, change := range [][2]string{
			{`"client":"admin"`, `"client":"admin2"`},
			{`"number":7`, `"number":8`},
			{`"result":"MA=="`, `"result":"MQ=="`},
			{`"replica":1`, `"replica":2`},
			{`"cluster_id":"`, `"cluster_id":"AAAA`},
		} {
			forged := strings.Replace(text, change[0], change[1], 1)
			if forged == text {
				t.Fatalf("cannot find %s in the receipt %s", change[0], text)
			}
			if change[0] == `"replica":1` { // The other three signatures are enough.
				verify(exitOK, "signed by replicas 0 2 3", forged)
				continue
			}
			verify(exitFailed, "is not valid", forged)
		}
		verify(exitUsage, "not valid JSON", "hello")
		unkeyed := startCluster(t, "")
		unkeyed.wants(t, exitUsage, "needs replicas with keys", "receipt", "admin", "7")
	})
}

// signedBy returns a receipt of an operation that was never ordered. files holds the signers' key files.
func signedBy(t *testing.T, id crypto.ClusterID, files map[uint32]string) string {
	t.Helper()
	op := []byte("never ordered")
	r := request.Receipt{
		Epoch: 1, Client: "eve", Number: 1, Kind: request.KindOperation, Op: op, N: 1, Result: id.ValueDigest(nil),
	}
	x := &pbftv1.Receipt{
		ClusterId: id[:], Epoch: 1, Client: "eve", Number: 1, Op: op, N: 1,
		Kind: pbftv1.RequestKind_REQUEST_KIND_OPERATION,
	}
	for i, name := range files { //maporder: signatures may come in any order
		key, err := keys.ReadKey(name)
		if err != nil {
			t.Fatal(err)
		}
		sig := r.Sign(crypto.NewSigner(key), id)
		x.Signatures = append(x.Signatures, &pbftv1.ReceiptSignature{Replica: i, Signature: sig[:]})
	}
	text, err := wire.Marshaler{}.Marshal(x)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func tempConfig(t *testing.T, text []byte) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "pbft.yaml")
	if err := os.WriteFile(name, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// One voter may be faulty, and so may a replica that was added and has no vote yet.
func TestAReplicaWithoutAVoteSignsNoReceipt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		joiner := filepath.Join(t.TempDir(), "replica-4.pem")
		r.want(t, exitOK, "member", "add", freeAddr(t), keyFile(t, joiner), "--write")
		file := newTestbed("")
		file.want(t, exitOK, "member", "list", "--file", "-c", r.file)
		present := tempConfig(t, file.stdout.Bytes())
		forged := signedBy(t, r.Config.ClusterID, map[uint32]string{3: r.Keys[3], 4: joiner})
		for _, name := range []string{present, r.file} {
			b := newTestbed(forged)
			b.want(t, exitFailed, "verify", "-", "-c", name)
			wantAll(t, b.stderr.String(), "the replicas [4] do not count")
		}

		r.want(t, exitOK, "submit", "--client", "admin/shop", "--number", "7", "ordered")
		r.StopReplica(3)
		genuine := newTestbed("")
		genuine.want(t, exitOK, "receipt", "admin/shop", "7", "-c", r.file)
		newTestbed(genuine.stdout.String()).want(t, exitOK, "verify", "-", "-c", present)

		b := newTestbed(`{"signatures":[` + strings.Repeat("{},", 100_000) + "{}]}")
		b.want(t, exitUsage, "verify", "-", "-c", present)
		wantAll(t, b.stderr.String(), "too many for a proof")
	})
}

func TestAReceiptNeedsFPlusOneOfTheVotersInTheFile(t *testing.T) {
	t.Parallel()
	var keys, lines []string
	head := "cluster_id: " + strings.Repeat("ab", 32) + "\nepoch: 1\ncluster_state: existing\nclient_auth: signature\n" +
		"admins: [" + keyFile(t, filepath.Join(t.TempDir(), "admin.pem")) + "]\nnodes:\n"
	for i := range 6 {
		keys = append(keys, filepath.Join(t.TempDir(), "replica.pem"))
		lines = append(lines, keyFile(t, keys[i]))
		head += fmt.Sprintf("  - {host: localhost, port: %d, key: %s}\n", 30000+i, lines[i])
	}
	marks := "# no vote yet: " + lines[4] + "\r\n# no vote yet: " + lines[5]
	for _, test := range []struct {
		name, marks string
		signers     []uint32
		code        int
		says        string
	}{
		{"a file of a release", "", []uint32{0, 1}, exitOK, "no signature to spare"},
		{"two voters", marks, []uint32{0, 1}, exitOK, ""},
		{"one voter and two newcomers", marks, []uint32{3, 4, 5}, exitFailed, "[4 5] do not count"},
		{"two voters and a newcomer", marks, []uint32{2, 3, 4}, exitOK, ""},
	} {
		signers := map[uint32]string{}
		for _, i := range test.signers {
			signers[i] = keys[i]
		}
		b := newTestbed(signedBy(t, crypto.ClusterID(bytes.Repeat([]byte{0xab}, 32)), signers))
		b.want(t, test.code, "verify", "-", "-c", tempConfig(t, []byte(head+test.marks)))
		if got := b.stderr.String(); !strings.Contains(got, test.says) || test.says == "" && got != "" {
			t.Errorf("%s: standard error is %q, want %q", test.name, got, test.says)
		}
	}
}

func TestVerifySuspectsAnOldFile(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		keys := map[uint32]string{}
		for i := range uint32(2) {
			keys[i] = r.Keys[i] + ".next"
			keyFile(t, keys[i])
			r.want(t, exitOK, "member", "key", fmt.Sprint(i))
		}
		receipt := signedBy(t, r.Config.ClusterID, keys)
		b := newTestbed(receipt)
		b.want(t, exitFailed, "verify", "-", "-c", r.file)
		wantAll(t, b.stderr.String(), "is not valid", "lacks the keys of epoch 1", "member list --file")
		first, _, _ := strings.Cut(b.stderr.String(), "\n")
		wantAll(t, first, "cannot be verified with "+r.file, "sealed or restored")

		r.want(t, exitOK, "member", "list", "--write")
		b = newTestbed(receipt)
		b.want(t, exitOK, "verify", "-", "-c", r.file)
		if got := b.stderr.String(); strings.Contains(got, "epoch") {
			t.Errorf("with a current file, verify printed %q, want no hint about the epoch", got)
		}
	})
}
