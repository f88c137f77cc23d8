//go:build !quick

package main

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// The README beside this archive describes its stores.
const releasedStores = "../../server/replica/testdata/released/0.5-stores.tgz"

func TestTheReleasedStoresOfPbftdEtcdGoOn(t *testing.T) {
	longtest.Slow(t)
	programs := build(t)
	reserveStoreAddresses(t)

	dir := t.TempDir()
	if out, err := exec.Command("tar", "-xzf", releasedStores, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("tar: %v\n%s", err, out)
	}

	for _, store := range []string{"created", "imported", "sealing"} {
		t.Run(store, func(t *testing.T) {
			l := &lab{T: t, programs: programs, dir: filepath.Join(dir, store)}
			if store == "sealing" {
				l.finishSeal()
			}

			// Without the administrator's key, the proxy can work only if its released key and grant do.
			must(0, os.Remove(filepath.Join(l.dir, "admin.pem")))
			addr := testport.Addr(testport.Reserve(t))
			l.checkReleasedStore(l.start("pbftd etcd . --listen-client-urls http://"+addr, addr))
		})
	}
}

// reserveStoreAddresses waits for any other run of this test on the machine. The replicas' addresses are part of the
// stores' replicated state, so the test cannot choose free ones.
func reserveStoreAddresses(t *testing.T) {
	testport.Until(t, "no other test uses the stores' addresses", func() bool {
		reservation, err := net.Listen("tcp", "127.0.5.1:23019")
		if err == nil {
			t.Cleanup(func() { reservation.Close() })
		}
		return err == nil
	})
}

// finishSeal finishes the seal for which all replicas have voted. Each begins with the old file, as on its own host.
func (l *lab) finishSeal(flags ...string) {
	file := filepath.Join(l.dir, "pbft.yaml")
	old := must(os.ReadFile(file))

	for i := range 4 {
		must(0, os.WriteFile(file, old, 0o600))
		l.output(fmt.Sprintf("pbftd recover finish --index %d %s *.vote", i, strings.Join(flags, " ")))
	}
}

// An etcdAnswer has the fields of etcd's JSON answers that the test looks at.
type etcdAnswer struct {
	Header  struct{ Revision string }
	Message string
	Kvs     []struct {
		Key, Value []byte
		Lease      int `json:",string"`
	}
}

// askEtcd repeats a call of etcd's JSON API for as long as the store is unavailable.
func (l *lab) askEtcd(proxy port, path, body string) (answer etcdAnswer) {
	client := http.Client{Timeout: testport.Patience}
	testport.Until(l, "the store answers "+path, func() bool {
		response, err := client.Post("http://"+proxy.addr+path, "", strings.NewReader(body))
		if err != nil {
			return false
		}
		defer response.Body.Close()

		if response.StatusCode >= http.StatusInternalServerError {
			return false
		}
		must(0, json.NewDecoder(response.Body).Decode(&answer))
		return true
	})
	return answer
}

func (l *lab) checkReleasedStore(proxy port) {
	for revision, want := range map[int]string{
		2: "etcdserver: mvcc: required revision has been compacted",
		3: "colour=amber/0",
		7: "city=Basel/0 colour=green/0 leader=north/1 lock=south/0",
		8: "city=Basel/0 colour=green/0 leader=north/1",
	} {
		answer := l.askEtcd(proxy, "/v3/kv/range", fmt.Sprintf(`{"key":"AA==","range_end":"AA==","revision":%d}`, revision))
		got := answer.Message
		for _, pair := range answer.Kvs {
			got += fmt.Sprintf(" %s=%s/%d", pair.Key, pair.Value, pair.Lease)
		}
		if strings.TrimSpace(got) != want {
			l.Errorf("revision %d has %q, want %q", revision, got, want)
		}
	}

	// Revoking the lease is a write, which deletes the lease's key.
	l.askEtcd(proxy, "/v3/lease/revoke", `{"ID":1}`)
	left := l.askEtcd(proxy, "/v3/kv/range", `{"key":"AA==","range_end":"AA=="}`)
	if left.Header.Revision != "9" || len(left.Kvs) != 2 {
		l.Errorf("without the lease, the store has %+v, want two keys at revision 9", left)
	}
}
