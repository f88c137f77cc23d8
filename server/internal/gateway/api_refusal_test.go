package gateway

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func hostingKV(c *config.Config) { c.StateMachine = "kv" }

func TestARefusedWriteIsAnErrorThatKeepsItsResult(t *testing.T) {
	p := start(t, hostingKV)
	const cas = `{"key":"k","new":"b","old":"a","op":"cas"}`
	p.locked(func() {
		p.results = map[string]string{"put k v": "ERROR no", "get k": "ERROR stored", cas: `{"status":"MISMATCH"}`}
	})

	const refused = `"reason":"REFUSED","domain":"pbft"}],"status":"REFUSED",`
	withoutSpaces := func(a answered) answered {
		a.body = strings.ReplaceAll(a.body, `, "`, `,"`)
		return a
	}
	for range 2 {
		withoutSpaces(p.curl(t, "/request", `{"id":[7,1],"data":"put k v"}`)).want(t, 412,
			`{"code":"FAILED_PRECONDITION",`, `refused request 1 of client \"7\": ERROR no"`,
			refused+`"id":[7,1],"result":"ERROR no","seq":1,"view":0}`)
	}
	withoutSpaces(p.curl(t, "/v1/submit", `{"client":"a","op":"cHV0IGsgdg=="}`)).want(t, 412,
		refused+`"client":"a",`, `"result":"RVJST1Igbm8="`)
	p.curl(t, "/request", `{"data":`+cas+`}`).want(t, 412, `"result":{"status":"MISMATCH"}`, "does not match")
	p.curl(t, "/request", `{"id":[7,2],"data":"get k"}`).want(t, 200, `"status":"OK"`, `"result":"ERROR stored"`)

	p.send(t, "GET", "/v1/clients/7/outcomes/1?op=cHV0IGsgdg==", nil).want(t, 200, `"refused":true`)
	p.send(t, "GET", "/v1/clients/7/outcomes/2?op=Z2V0IGs=", nil).want(t, 200, `"refused":false`)
}

func TestALongRefusalFitsIntoTheTrailers(t *testing.T) {
	for _, filler := range []string{"x", "€", "\xff", "\x00"} {
		testport.Simulate(t, func(t *testing.T) {
			p := start(t)
			result := "ERROR " + strings.Repeat(filler, 100_000)
			p.locked(func() { p.results = map[string]string{"op": result} })
			conn := p.dial(t, grpc.WithContextDialer(testport.Dial), grpc.WithMaxHeaderListSize(8<<10))
			stub := pbftv1.NewClientServiceClient(conn)

			client := strings.Repeat("é", 32)
			_, err := stub.Submit(t.Context(), &pbftv1.SubmitRequest{Client: client, Number: 4, Op: []byte("op")})
			s := status.Convert(err)
			if s.Code() != codes.FailedPrecondition || len(s.Details()) != 1 || !strings.Contains(s.Message(), "GetOutcome") {
				t.Fatalf("%q: got %v, want a refusal that says where the rest is", filler, err)
			}

			fields := s.Details()[0].(*errdetails.ErrorInfo).GetMetadata()
			binary, _ := base64.StdEncoding.DecodeString(fields["result_base64"])
			beginning := fields["result"] + string(binary)
			hasSize := fields["result_size"] == fmt.Sprint(len(result))
			if len(beginning) < 1020 || !strings.HasPrefix(result, beginning) || !hasSize {
				t.Errorf("%q: the details are %q", filler, fields)
			}

			whole, err := stub.GetOutcome(t.Context(), &pbftv1.GetOutcomeRequest{Client: fields["client"], Number: 4})
			if string(whole.GetResult()) != result || fields["number"] != "4" {
				t.Errorf("%q: the look-up of %s has %d bytes: %v", filler, fields["number"], len(whole.GetResult()), err)
			}
		})
	}
}
