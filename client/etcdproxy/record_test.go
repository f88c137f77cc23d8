//go:build !quick

package etcdproxy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/pbft-go/pbft/client/door"
)

func TestEachCallHasOneLineThatLeadsToTheReceiptOfItsWrite(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		file := filepath.Join(t.TempDir(), "access.log")
		log := must(door.OpenAccessLog(file, slog.Default()))(t)
		t.Cleanup(log.Close)
		p, _ := l.startWithUsers(Options{AccessLog: log})

		token := p.logIn("bob")
		ctx := metadata.AppendToOutgoingContext(t.Context(), "token", token)
		must(p.Put(ctx, &pb.PutRequest{Key: []byte("private")}))(t)
		must(p.Put(ctx, &pb.PutRequest{Key: []byte("private"), Value: make([]byte, 2*mediumWrite)}))(t)
		p.want(200, "revision", "/v3/kv/put", `{"key":"cHJpdmF0ZQ=="}`, "Authorization", token)
		time.Sleep(time.Second)
		must(p.Range(ctx, &pb.RangeRequest{Key: []byte("private")}))(t)
		p.want(200, "", "/readyz", "")
		p.want(400, "", "/v3/kv/put", `{"key":"cHJpdmF0ZQ=="}`)
		time.Sleep(time.Second)

		text := string(must(os.ReadFile(file))(t))
		if strings.Contains(text, "private") || strings.Contains(text, token) || strings.Contains(text, "green") {
			t.Errorf("the log has a secret or a body: %s", text)
		}

		var got []string
		for line := range strings.Lines(text) {
			var call struct {
				Caller, Call, Status, Client string
				Number, Revision             uint64
			}
			must(0, json.Unmarshal([]byte(line), &call))(t)
			got = append(got, fmt.Sprint(call.Caller, " ", call.Call, " ", call.Status, " ", call.Revision))

			if call.Client != "" || call.Revision != 0 {
				receipt := must(must(l.AdminClient().Session(call.Client))(t).Receipt(t.Context(), call.Number))(t)
				if !bytes.Contains(receipt.Op, []byte("private")) {
					t.Errorf("%s leads to the receipt of %.50q", line, receipt.Op)
				}
			}
		}

		want := []string{
			"bob /etcdserverpb.Auth/Authenticate OK 0", "bob /etcdserverpb.KV/Put OK 2", "bob /etcdserverpb.KV/Put OK 3",
			"bob POST /v3/kv/put 200 4", "bob /etcdserverpb.KV/Range OK 0", " POST /v3/kv/put 400 0",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
