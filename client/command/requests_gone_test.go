//go:build !quick

package command

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// The results of these operations of kv are too long for the record of a key, and for the client table below.
const (
	refusedWrite = `{"op":"put","colour":"red"}`
	lostCAS      = `{"op":"cas","key":"k","old":"a","new":"b"}`
	lostTextCAS  = "cas k a b"

	forgetful = "state_machine: kv\nmax_cached_result: 64\nckpt_interval: 4"
)

var longValue = strings.Repeat("é", 50)

func dataOf(op string) string { return fmt.Sprintf(`{"data":%q}`, op) }

func wantNone(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(got, part) {
			t.Errorf("the output has %q:\n%s", part, got)
		}
	}
}

// afterResultsAreGone makes the writes above, each with itself as its key, and then restores the cluster without its
// history. It returns the key file of the writer, and a proxy with that key.
func afterResultsAreGone(t *testing.T, version string) (r *running, file string, proxy namer) {
	r = startSigned(t, "rules_version: "+version, "durability: disk", forgetful)
	file = r.grantKey(t, "shop")
	shop := "--key=" + file

	r.want(t, exitOK, shop, "put", "k", longValue)
	wantNone(t, r.want(t, exitApplication, shop, "submit", "--idempotency-key", refusedWrite, refusedWrite), "new key")
	r.want(t, exitApplication, shop, "submit", "--idempotency-key", lostCAS, lostCAS)
	r.want(t, exitApplication, shop, "submit", "--idempotency-key", lostTextCAS, lostTextCAS)

	r.beginAgain(t, true)
	return r, file, namerAt(t, r.serveProxy(t, file))
}

func (r *running) submitOnceAs(t *testing.T, file, op string) (pbftclient.Result, error) {
	options := pbftclient.FromConfig(r.Config)
	options.ClientID = "shop"
	options.Key = sure(keys.ReadKey(file))
	client := sure(pbftclient.New(options))
	defer client.Close()
	return client.SubmitOnce(t.Context(), op, []byte(op))
}

func isRefusal(err error) bool { return errors.As(err, new(*pbftclient.ApplicationError)) }

func TestARepeatShowsARefusalAlthoughItsResultIsGone(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, file, proxy := afterResultsAreGone(t, "8")
		repeat := func(code int, op string, flags ...string) string {
			return r.want(t, code, append([]string{"--key", file, "submit", "--idempotency-key", op, op}, flags...)...)
		}
		const cut, newKey = "the rest of this result is gone", "use a new key"

		wantAll(t, proxy("/request", refusedWrite, dataOf(refusedWrite)), "status 412", `"result":"ERROR field`, cut, newKey)
		wantAll(t, repeat(exitApplication, refusedWrite), "ERROR field", cut, newKey)
		wantAll(t, repeat(exitApplication, refusedWrite, "--json"), `"result":"ERROR field`, "result_digest")
		got, err := r.submitOnceAs(t, file, refusedWrite)
		if !isRefusal(err) || !got.Gone || string(got.Value[:5]) != "ERROR" {
			t.Errorf("Go got %+v, %v", got, err)
		}

		// A beginning that is not an error must pass neither for the result nor for a refusal.
		for _, op := range []string{lostCAS, lostTextCAS} {
			response := proxy("/request", op, dataOf(op))
			wantAll(t, response, "status 412", `"status":"REFUSED"`, `"result_beginning":"`, "MISMATCH", newKey)
			wantNone(t, response, `"result":`, "base64")

			wantAll(t, repeat(exitApplication, op), `the key "k" does not match`, newKey)
			got, err := r.submitOnceAs(t, file, op)
			if !isRefusal(err) || !got.Gone || got.Value != nil || !strings.Contains(string(got.Beginning), "MISMATCH") {
				t.Errorf("Go got %+v, %v", got, err)
			}
		}

		wantAll(t, proxy("/v1/submit", lostTextCAS, `{"op":"Y2FzIGsgYSBi"}`),
			"status 412", `"result":""`, `"tombstone":{`, `"result_beginning":"TUlTTUFUQ0gg`, "its result is gone")
	})
}

func TestARepeatFailsIfOnlyADigestIsLeft(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, file, proxy := afterResultsAreGone(t, "7")
		gone := []string{"status 410", "RESULT_GONE", "was executed, but its result is gone", "Idempotent-Replayed"}

		wantAll(t, proxy("/request", refusedWrite, dataOf(refusedWrite)), gone...)
		wantAll(t, proxy("/v1/submit", lostTextCAS, `{"op":"Y2FzIGsgYSBi"}`), gone...)
		wantAll(t, r.want(t, exitFailed, "--key", file, "submit", "--idempotency-key", refusedWrite, refusedWrite),
			"was executed", "accepted or refused")
		if got, err := r.submitOnceAs(t, file, refusedWrite); !errors.Is(err, pbftclient.ErrResultGone) || !got.Repeated {
			t.Errorf("Go got %+v, %v", got, err)
		}
	})
}

func TestARepeatByNumberSaysThatItsResultIsGone(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "rules_version: 8\nhistory_bytes: 3 MiB\nresult_cache: 1 MiB\n"+forgetful)
		replica := namerAt(t, r.Addr(0))
		const plain, keyed = `{"id":[7,1],"data":"cas k a b"}`, `{"id":[7,2],"data":"cas k a b"}`
		const later = `{"id":[7,3],"data":"cas k a b"}`

		r.want(t, exitOK, "put", "k", longValue)
		wantAll(t, replica("/request", "", plain), longValue)
		wantAll(t, replica("/request", "a", keyed), longValue)
		wantAll(t, replica("/request", "", later), longValue)

		fill := func(times int, op string) {
			for range times {
				wantAll(t, replica("/request", "", dataOf(op)), "status 200")
			}
		}
		put := "put filler " + strings.Repeat("x", 200<<10)

		// Large results displace these from the cache, so that they have to come from the history.
		fill(1, put)
		fill(6, "get filler")
		wantAll(t, replica("/request", "", later), longValue)
		wantAll(t, replica("/v1/submit", "", `{"client":"7","number":3,"op":"Y2FzIGsgYSBi"}`), "status 412", "TUlTTUFUQ0gg")

		fill(32, put)
		wantAll(t, replica("/request", "", plain), "status 410", "RESULT_GONE", "was executed")
		wantAll(t, replica("/request", "a", keyed), `"status":"REFUSED"`, `"result_beginning":"MISMATCH é`)
		wantAll(t, replica("/v1/submit", "", `{"client":"7","number":1,"op":"Y2FzIGsgYSBi"}`),
			"status 410", "RESULT_GONE", "its result is gone")
	})
}

func TestAReplayedErrorSaysThatItIsOne(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 8", "state_machine: kv")
		file := r.grantKey(t, "shop")
		shop := "--key=" + file
		const newKey = "to try again, use a new key"

		r.want(t, exitOK, "space", "set", "shop/", "--write", "shop", "--quota", "1KiB")
		value := strings.Repeat("v", 2000)
		wantNone(t, r.want(t, exitApplication, shop, "put", "--idempotency-key=a", "shop/k", value), newKey)

		r.want(t, exitOK, "space", "set", "shop/", "--update", "--quota", "1MiB")
		wantAll(t, r.want(t, exitApplication, shop, "put", "--idempotency-key=a", "shop/k", value), "quota", newKey)

		proxy := namerAt(t, r.serveProxy(t, file))
		wantAll(t, proxy("/request", "a", dataOf("put shop/k "+value)), `"result":"ERROR`, newKey)
		for range 2 {
			wantNone(t, proxy("/request", "b", dataOf("put shop/k "+value)), "ERROR", "warning")
		}
	})
}
