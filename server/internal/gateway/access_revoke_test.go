package gateway

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc/codes"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/execution"
)

func TestAStreamHearsNothingAfterTheBatchThatReplacedItsKey(t *testing.T) {
	p := startGuarded(t)
	p.grant("alice", "thief", request.RightSubmit)
	s := p.sessionAs(t, "thief")
	s.send(opens("alice", 0, 1))
	if err := s.sync(); err != nil {
		t.Fatal(err)
	}
	p.grant("alice", "alice", request.RightSubmit)
	replaced := p.batch
	p.grant("bob", "bob", request.RightSubmit)
	for _, n := range []uint64{replaced, replaced + 1, p.batch} {
		result := request.Result{N: n, Number: n, Status: request.StatusOK, Value: []byte("secret")}
		p.server.DeliverBlock(n, 0, &execution.Block{Client: "alice", Session: 1, Results: []request.Result{result}})
		p.server.DeliverReply(&message.Reply{Replica: 2, Client: "alice", Session: 1, Result: result})
	}
	var err error
	for err == nil {
		err = s.tryReceive()
	}
	wantCode(t, err, codes.Unauthenticated, "has lost rights")
	if in := s.in; len(in.Blocks) != 1 || in.Blocks[0].N != replaced || len(in.Singles) != 1 ||
		in.Singles[0].Result.N != replaced {
		t.Errorf("got %+v, want only the replies of batch %d", in, replaced)
	}
}

func TestTheRightToReadOutcomesIsCheckedForEachQuery(t *testing.T) {
	p := startGuarded(t)
	p.grant("auditor", "auditor", request.RightRead|request.RightSubmit)
	s := p.sessionAs(t, "auditor")
	query := wire.SessionRequest{Outcomes: []wire.OutcomeQuery{{Number: 7}}}
	s.send(opens("alice", 0, 1))
	s.send(query)
	if x := s.single(); x.Client != "alice" || x.Result.Number != 7 {
		t.Errorf("got %+v, want the outcome of alice's request 7", x)
	}
	p.grant("auditor", "auditor", request.RightSubmit)
	s.send(query)
	if r := s.refusal(); r.Reason != pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED || r.First != 7 {
		t.Errorf("got %+v, want an UNAUTHENTICATED refusal of number 7", r)
	}
}

func TestABackupEndsWithItsKey(t *testing.T) {
	p := startGuarded(t)
	p.grant("reader", "reader", request.RightRead)
	const parts = 100 // Flow control holds back all but the first few.
	conn := p.dialAs(t, "reader", wire.DialOptions(64<<20)...)
	s, err := pbftv1.NewBackupServiceClient(conn).ReadBackup(t.Context(), &pbftv1.ReadBackupRequest{N: parts})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); err != nil {
		t.Fatal(err)
	}
	p.grant("reader", "reader", 0)
	for i := 1; err == nil && i < parts; i++ {
		_, err = s.Recv()
	}
	wantCode(t, err, codes.Unauthenticated, "not known here")
}

func TestQueuedWebhooksEndWithTheirKey(t *testing.T) {
	p := startGuarded(t)
	p.grant("alice", "thief", request.RightSubmit)
	const maxHostPosts = 4
	arrived, answer := make(chan string, 2*maxHostPosts), make(chan struct{})
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		arrived <- r.URL.Path
		<-answer
	}))
	defer hook.Close()
	send := func(path string) {
		p.server.PostReply(Posting{Client: "alice/1", URL: []byte(hook.URL + path), ClientTime: request.NoClientTime})
	}
	for range maxHostPosts {
		send("/busy")
		<-arrived
	}
	send("/queued")
	p.grant("alice", "alice", request.RightSubmit)
	send("/new")
	close(answer)
	testport.Until(t, "the queue is empty", p.server.port.HasPosted)
	if got := <-arrived; got != "/new" || len(arrived) > 0 {
		t.Errorf("got %s and %d more, want only /new", got, len(arrived))
	}
}
