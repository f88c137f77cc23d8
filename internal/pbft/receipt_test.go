package pbft

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testport"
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
