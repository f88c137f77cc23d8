package gateway

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func (f *fake) readyAfter(d time.Duration, reason error) {
	time.AfterFunc(d, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.ready = reason
	})
}

func TestAnIdleFeedHasHeartbeatsOnRequestAndEndsOnlyInALongOutage(t *testing.T) {
	for query, heartbeats := range map[string]int{"": 0, "&heartbeat_seconds=20": 3} {
		testport.Simulate(t, func(t *testing.T) {
			p := start(t)
			p.readyAfter(20*time.Second, errors.New("a brief outage"))
			p.readyAfter(25*time.Second, nil)
			p.readyAfter(time.Minute, errors.New("no quorum"))

			p.client.Timeout = 2 * time.Minute
			response, err := p.client.Get("http://" + p.addr + "/v1/follow/events?topic=other" + query)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			if got := response.Header.Get("X-Accel-Buffering"); got != "no" {
				t.Errorf("X-Accel-Buffering is %q, want no", got)
			}

			body, _ := io.ReadAll(response.Body)
			heartbeat := `{"heartbeat":true,"next":"1.1","resume":"1.1"}` + "\n"
			want := strings.Repeat(heartbeat, heartbeats) + `{"error":{"code":"UNAVAILABLE"`
			if !strings.HasPrefix(string(body), want) || !strings.Contains(string(body), "no quorum") {
				t.Errorf("got %s, want %s and the reason", body, want)
			}
		})
	}
}

func TestAFollowerOverGRPCGetsHeartbeatsOnlyOnRequest(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		conn, err := grpc.NewClient("passthrough:///"+start(t).addr, grpc.WithContextDialer(testport.Dial),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		feeds := pbftv1.NewFollowServiceClient(conn)
		for seconds, want := range map[uint32]struct {
			responses int
			code      codes.Code
		}{
			0:        {responses: 1, code: codes.Canceled},
			25:       {responses: 3, code: codes.Canceled},
			3600 + 1: {code: codes.InvalidArgument},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Minute, cancel)
			stream, err := feeds.Follow(ctx, &pbftv1.FollowRequest{HeartbeatSeconds: seconds})

			responses := 0
			for err == nil {
				if _, err = stream.Recv(); err == nil {
					responses++
				}
			}
			if responses != want.responses || status.Code(err) != want.code {
				t.Errorf("every %d s: got %d responses and %v, want %v", seconds, responses, err, want)
			}
		}
	})
}
