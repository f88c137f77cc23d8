//go:build !quick

package command

import (
	"fmt"
	"os"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// receiptOf returns what "pbft receipt" prints on standard output.
func (r *running) receiptOf(t *testing.T, client, number string) string {
	t.Helper()
	b := newTestbed("")
	b.want(t, exitOK, "receipt", client, number, "-c", r.file)
	return b.stdout.String()
}

func wantVerdict(t *testing.T, receipt, file string, code int, texts ...string) {
	t.Helper()
	b := newTestbed(receipt)
	b.want(t, code, "verify", "-", "-c", file)
	wantAll(t, b.stdout.String()+b.stderr.String(), texts...)
}

func editReceipt(t *testing.T, text string, edit func(*pbftv1.Receipt)) string {
	t.Helper()
	x, err := pbftclient.ParseReceipt([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	edit(x)
	edited, err := pbftclient.MarshalReceipt(x)
	if err != nil {
		t.Fatal(err)
	}
	return string(edited)
}

func TestAReceiptOutlastsTheClientTable(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 2", "durability: disk", "ckpt_interval: 8")
		alice := r.grantAlice(t)
		check := func() {
			t.Helper()
			wantVerdict(t, r.receiptOf(t, "alice/a", "1"), r.file, exitOK, "operation: pay bob 5\nresult: 0\n")
			r.wants(t, exitExpired, "never executed", "receipt", "alice/a", "2")
		}
		r.want(t, exitOK, alice, "submit", "--client", "alice/a", "--number", "1", "pay bob 5")
		r.want(t, exitOK, alice, "submit", "--client", "alice/a", "--number", "5000", "later")
		check()
		r.want(t, exitOK, alice, "retire", "alice/a")
		r.want(t, exitOK, alice, "receipt", "alice/a", "1")
		check()
		r.want(t, exitOK, "revoke", "alice")
		r.want(t, exitRefused, alice, "receipt", "alice/a", "1")
		check()
		r.Stop()
		r.RestartAll()
		r.StopReplica(3)
		check()
	})
}

func TestTheFoundingFileVerifiesReceiptsAfterAllKeysHaveChanged(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		text, err := os.ReadFile(r.file)
		if err != nil {
			t.Fatal(err)
		}
		founding := tempConfig(t, text)
		r.want(t, exitOK, "submit", "--client", "admin/a", "--number", "1", "pay bob 5")
		r.want(t, exitOK, "member", "set", "max_clients=20000", "--write")
		early := editReceipt(t, r.receiptOf(t, "admin/a", "1"), func(x *pbftv1.Receipt) {
			if x.Chain != nil {
				t.Error("the receipt has a needless chain, which released programs would refuse")
			}
		})
		forged := signedBy(t, r.Config.ClusterID, map[uint32]string{0: r.Keys[0], 1: r.Keys[1], 2: r.Keys[2]})
		for i := range 4 {
			keyFile(t, r.Keys[i]+".next")
			r.want(t, exitOK, "member", "key", fmt.Sprint(i), "--write")
		}
		late := r.receiptOf(t, "admin/a", "1")
		for _, file := range []string{founding, r.file + ".old-1", r.file + ".old-4", r.file} {
			wantVerdict(t, late, file, exitOK, "pay bob 5")
		}
		wantVerdict(t, early, founding, exitOK)
		wantVerdict(t, early, r.file, exitFailed, "pbft.yaml.old-3 verify it")

		editReceipt(t, late, func(genuine *pbftv1.Receipt) {
			wantVerdict(t, editReceipt(t, forged, func(x *pbftv1.Receipt) { x.Chain = genuine.GetChain() }), r.file, exitFailed)
		})
		for _, damage := range []func(x *pbftv1.Receipt){
			func(x *pbftv1.Receipt) { x.Chain = nil },
			func(x *pbftv1.Receipt) { x.Chain = x.GetChain()[:100] },
			func(x *pbftv1.Receipt) { x.Chain[100]++ },
			func(x *pbftv1.Receipt) { x.Result, x.Tombstone = nil, &pbftv1.Tombstone{Digest: make([]byte, 32)} },
		} {
			wantVerdict(t, editReceipt(t, late, damage), founding, exitFailed)
		}

		later, err := config.Load(r.file)
		if err != nil {
			t.Fatal(err)
		}
		wantAdvice := func(advice string) {
			_, err := pbftclient.VerifyReceipt(later, &pbftv1.Receipt{ClusterId: r.Config.ClusterID[:], Epoch: 1})
			wantAll(t, fmt.Sprint(err), advice)
		}
		later.Epoch = 9
		wantAdvice("precedes the seal that began epoch 9")
		later.ClusterID, later.FormerIDs = crypto.ClusterID{1}, []crypto.ClusterID{later.ClusterID}
		wantAdvice("use a file of the former cluster")
	})
}
