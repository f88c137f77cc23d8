package replica_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// postOrder sends a body to POST /request of replica 1, which has a key.
func postOrder(t *testing.T, c *replicatest.Cluster, body string) (code int, text []byte) {
	t.Helper()
	node := c.Config.Nodes[1]
	key, err := crypto.ParsePublicKey(node.Key)
	if err != nil {
		t.Fatal(err)
	}

	transport := testport.Transport()
	transport.TLSClientConfig = keys.Pinned(key)
	url := fmt.Sprintf("https://%s:%d/request", node.Host, node.Port)
	response, err := (&http.Client{Transport: transport}).Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	if text, err = io.ReadAll(response.Body); err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, text
}

func TestPostRequestAddsTheReceiptOnRequest(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := replicatest.StartKeyed(t, 4, "state_machine: kv\nrules_version: 9\nallow_reply_hosts: [localhost]\n")
		if code, text := postOrder(t, c, `{"data":"put k v"}`); code != 200 || strings.Contains(string(text), "receipt") {
			t.Errorf("without prove: got %d %s, want no receipt", code, text)
		}

		const keyed = `"idempotency_key":"once",`
		for _, fields := range []string{"", `"id":[7,1],`, keyed, keyed, `"client_url":"http://localhost:1/reply",`} {
			code, text := postOrder(t, c, `{`+fields+`"data":"put k v","prove":true}`)
			var out pbftv1.OrderResponse
			if err := (wire.Marshaler{}).Unmarshal(text, &out); code != 200 || err != nil || out.GetStatus() != "OK" {
				t.Fatalf("with %s: got %d %s; error: %v", fields, code, text, err)
			}

			x := out.GetReceipt()
			if _, err := pbftclient.VerifyReceipt(c.Config, x); err != nil {
				t.Errorf("with %s: %v", fields, err)
			}
			if x.GetN() != out.GetSeq() || x.GetNumber() != out.GetId()[1] || string(x.GetResult()) != out.GetResult() {
				t.Errorf("with %s: the receipt in %s is not that of the write", fields, text)
			}
		}

		code, text := postOrder(t, c, `{"data":"cas k other new","prove":true}`)
		if code != http.StatusPreconditionFailed || !strings.Contains(string(text), `"receipt":{`) {
			t.Errorf("a refusal: got %d %s, want 412 with the receipt", code, text)
		}
	})
}

func TestPostRequestExecutesNothingThatItCannotProve(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "")
		code, m := post(t, c.URL(0, "/request"), `{"data":"x","prove":true}`)
		if code != 400 || m["code"] != "FAILED_PRECONDITION" || !strings.Contains(fmt.Sprint(m["message"]), "no keys") {
			t.Errorf("got %d %v, want a refusal because the replicas have no keys", code, m)
		}
		if d := c.Dump(0); len(d) != 0 {
			t.Errorf("%d requests were executed, want none", len(d))
		}
	})
}
