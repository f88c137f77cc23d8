package replica_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// This test covers both the Go client, which compares the answers of several replicas, and plain HTTP callers.
func TestReadsSeeEveryAnsweredWriteWithoutBeingOrdered(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "state_machine: kv\n")
		writer, err := pbftclient.New(pbftclient.FromConfig(c.Config))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = writer.Close() }()
		reader, err := pbftclient.New(pbftclient.FromConfig(c.Config))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = reader.Close() }()
		rounds, unordered := 100, 0
		if testing.Short() {
			rounds = 12
		}
		for i := range rounds {
			r, err := writer.Submit(t.Context(), fmt.Appendf(nil, "put k %d", i))
			if err != nil {
				t.Fatal(err)
			}
			got, err := reader.Read(t.Context(), []byte("get k"))
			if err != nil || string(got.Value) != fmt.Sprint(i) {
				t.Fatalf("read %q after writing %d (error %v)", got.Value, i, err)
			}
			if got.N == 0 {
				unordered++
			} else if got.N <= r.N {
				t.Errorf("the read was ordered in batch %d, want a batch after the write in batch %d", got.N, r.N)
			}
			a, err := web.Post(c.URL(i%4, "/v1/read"), "application/json", strings.NewReader(`{"op":"Z2V0IGs="}`)) // get k
			if err != nil {
				t.Fatal(err)
			}
			text, _ := io.ReadAll(a.Body)
			_ = a.Body.Close()
			if want := fmt.Sprintf(`{"result":%q}`,
				base64.StdEncoding.EncodeToString([]byte(fmt.Sprint(i)))); strings.TrimSpace(string(text)) != want {
				t.Fatalf("replica %d answers %s after put %d, want %s", i%4, text, i, want)
			}
		}
		if unordered < rounds/2 {
			t.Errorf("only %d of %d reads were answered without ordering", unordered, rounds)
		}
		if n, err := reader.Read(t.Context(), []byte("put k x")); !errors.Is(err, pbftclient.ErrNotARead) {
			t.Errorf("a write passed to Read gave batch %d and error %v, want ErrNotARead", n.N, err)
		}
	})
}
