package pbft

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/wire"
)

// TestAReceiptProvesAnOperationOffline: whoever has the replicas' keys believes a receipt, and none that
// somebody changed.
func TestAReceiptProvesAnOperationOffline(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.want(t, exitOK, "submit", "--client", "admin", "--number", "7", "put colour green")
		text := r.want(t, exitOK, "receipt", "admin", "7")
		r.wants(t, exitNotExecuted, "request 8 of client \"admin\" was not executed so far", "receipt", "admin", "8")
		r.wants(t, exitUsage, `number "x"`, "receipt", "admin", "x")

		r.StopReplica(3) // the others sign as well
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
				t.Fatalf("no %s in %s", change[0], text)
			}
			if change[0] == `"replica":1` { // the three others suffice
				verify(exitOK, "signed by replicas 0 2 3", forged)
				continue
			}
			verify(exitFailed, "is not valid", forged)
		}
		verify(exitUsage, "body", "hello")
		unkeyed := startCluster(t, "")
		unkeyed.wants(t, exitUsage, "needs replicas with keys", "receipt", "admin", "7")
	})
}

// One voter may be faulty, and so may a replica that was added and has no vote yet.
func TestAReplicaWithoutAVoteSignsNoReceipt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		joiner, present := filepath.Join(t.TempDir(), "replica-4.pem"), filepath.Join(t.TempDir(), "present.yaml")
		r.want(t, exitOK, "member", "add", freeAddr(t), keyFile(t, joiner))
		file := newTestbed("")
		file.want(t, exitOK, "member", "list", "--file", "-c", r.file)
		if err := os.WriteFile(present, file.stdout.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
		id := r.Config.ClusterID
		forged := request.Receipt{Epoch: 1, Client: "eve", Number: 1, Kind: request.KindOperation, Op: []byte("never ordered"), N: 1, Result: id.ValueDigest(nil)}
		x := &pbftv1.Receipt{ClusterId: id[:], Epoch: 1, Client: "eve", Number: 1, Kind: pbftv1.RequestKind_REQUEST_KIND_OPERATION, Op: forged.Op, N: 1}
		for i, name := range []string{r.Keys[3], joiner} {
			key, err := identity.ReadKey(name)
			if err != nil {
				t.Fatal(err)
			}
			sig := forged.Sign(crypto.NewSigner(key), id)
			x.Signatures = append(x.Signatures, &pbftv1.ReceiptSignature{Replica: uint32(3 + i), Signature: sig[:]})
		}
		text, err := wire.Marshaler{}.Marshal(x)
		if err != nil {
			t.Fatal(err)
		}
		b := newTestbed(string(text))
		b.want(t, exitFailed, "verify", "-", "-c", present)
		wantAll(t, b.stderr.String(), "may have no vote yet")

		r.want(t, exitOK, "submit", "--client", "admin/shop", "--number", "7", "ordered")
		r.StopReplica(3)
		genuine := newTestbed("")
		genuine.want(t, exitOK, "receipt", "admin/shop", "7", "-c", r.file)
		newTestbed(genuine.stdout.String()).want(t, exitOK, "verify", "-", "-c", present)

		b = newTestbed(`{"signatures":[` + strings.Repeat("{},", 100_000) + "{}]}")
		b.want(t, exitUsage, "verify", "-", "-c", present)
		wantAll(t, b.stderr.String(), "at most 64 signatures")
	})
}
