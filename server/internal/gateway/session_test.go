package gateway

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestOnlyTheSameOperationGetsTheStoredOutcome(t *testing.T) {
	for _, session := range []uint64{0, 5, 5 << 32, 1<<64 - 1} {
		p := start(t)
		c := pbftv1.NewClientServiceClient(p.dial(t))
		in := &pbftv1.SubmitRequest{Client: "shop", Session: session, Number: 1, Op: []byte("pay 5")}
		first, err := c.Submit(t.Context(), in)
		if err != nil || session != 0 && first.GetSession() != session {
			t.Fatalf("session %d: got %v, %v; want a response under that session", session, first, err)
		}
		// Retry with the original session, and with the session that the response names.
		for _, again := range []uint64{session, first.GetSession()} {
			in.Session = again
			if out, err := c.Submit(t.Context(), in); err != nil || string(out.GetResult()) != "1:pay 5" || out.GetN() != 1 {
				t.Errorf("session %d: repeating the request: got %v, %v; want the original result", again, out, err)
			}
		}
		in.Session, in.Op = session, []byte("pay 700")
		if out, err := c.Submit(t.Context(), in); status.Code(err) != codes.AlreadyExists ||
			!strings.Contains(err.Error(), "use 2 or higher") {
			t.Errorf("session %d: another operation under the same number: got %v, %v; want AlreadyExists", session, out, err)
		}
		p.locked(func() {
			if len(p.table) != 1 {
				t.Errorf("session %d: executed %d requests, want one", session, len(p.table))
			}
		})
	}
}

func TestOutcomesAreFoundUnderTheSessionThatACallNamed(t *testing.T) {
	p := start(t)
	c := pbftv1.NewClientServiceClient(p.dial(t))
	if _, err := c.Submit(t.Context(),
		&pbftv1.SubmitRequest{Client: "shop", Session: 5, Number: 1, Op: []byte("pay 5")}); err != nil {
		t.Fatal(err)
	}
	for session, want := range map[uint64]pbftv1.ReplyStatus{
		0: pbftv1.ReplyStatus_REPLY_STATUS_OK,
		5: pbftv1.ReplyStatus_REPLY_STATUS_OK,
		6: pbftv1.ReplyStatus_REPLY_STATUS_REJECTED,
	} {
		out, err := c.GetOutcome(t.Context(), &pbftv1.GetOutcomeRequest{Client: "shop", Session: session, Number: 1})
		if err != nil || out.GetStatus() != want || out.GetN() != 1 || session != 0 && out.GetSession() != session {
			t.Errorf("session %d: got %v, %v; want batch 1, and REJECTED only for another session", session, out, err)
		}
	}
}

func TestACallRepeatsWhatItsProgramSentOnAStream(t *testing.T) {
	p := start(t)
	s := p.session(t)
	s.send(wire.SessionRequest{
		Opens: []wire.Open{{Handle: 1, Client: "shop", Session: 77}},
		Groups: []wire.Group{{Handle: 1, Requests: []request.Request{{Number: 1, Kind: request.KindOperation,
			Op: []byte("pay 5"), ClientTime: request.NoClientTime}}}},
	})
	s.receive() // Wait until the request has been executed.
	c := pbftv1.NewClientServiceClient(p.dial(t))
	in := &pbftv1.SubmitRequest{Client: "shop", Number: 1, Op: []byte("pay 5")}
	for _, in.Session = range []uint64{0, 77} {
		if out, err := c.Submit(t.Context(), in); err != nil || string(out.GetResult()) != "1:pay 5" {
			t.Errorf("the same request: got %v, %v; want the original result", out, err)
		}
	}
	in.Session = 78
	if _, err := c.Submit(t.Context(), in); status.Code(err) != codes.AlreadyExists {
		t.Errorf("another program's request: got %v, want AlreadyExists", err)
	}
	in.Session, in.Op = 77, []byte("pay 700")
	if _, err := c.Submit(t.Context(), in); status.Code(err) != codes.AlreadyExists {
		t.Errorf("another operation: got %v, want AlreadyExists", err)
	}
	p.locked(func() { p.forgets = true })
	if _, err := c.Submit(t.Context(), in); status.Code(err) != codes.OutOfRange ||
		!strings.Contains(err.Error(), "may have been executed") {
		t.Errorf("after the operation was forgotten: got %v, want OutOfRange", err)
	}
}
