//go:build !quick

package command

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// postSigned sends the output of "pbft sign" to a replica.
func (r *running) postSigned(t *testing.T, body string) (*pbftv1.SubmitResponse, error) {
	in := &pbftv1.SubmitRequest{}
	if err := (wire.Marshaler{}).Unmarshal([]byte(body), in); err != nil {
		return nil, err
	}
	return pbftv1.NewClientServiceClient(r.Conn(1)).Submit(t.Context(), in)
}

func wantCode(t *testing.T, err error, want codes.Code) {
	t.Helper()
	if status.Code(err) != want {
		t.Errorf("got %v, want %v", err, want)
	}
}

func (r *running) wantDeposits(t *testing.T, want int) {
	t.Helper()
	if got := strings.Count(r.want(t, exitOK, "dump"), "deposit"); got != want {
		t.Errorf("the log holds %d deposits, want %d", got, want)
	}
}

func TestJobsThatSignTheSameOperationAtOnceAllSucceed(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		alice := r.grantAlice(t)

		bodies := make([]string, 40)
		var jobs sync.WaitGroup
		for i := range bodies {
			jobs.Go(func() { bodies[i] = r.want(t, exitOK, alice, "sign", "deposit") })
		}
		jobs.Wait()
		r.want(t, exitOK, alice, "submit", "deposit")

		for range 2 { // The second round consists of retries.
			for _, body := range bodies {
				_, err := r.postSigned(t, body)
				wantCode(t, err, codes.OK)
			}
		}
		r.wantDeposits(t, len(bodies)+1)
	})
}

func TestARetryGetsItsOwnOutcomeAfterItsNumberIsClosedAndTheKeyHasChanged(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := shareID(t, 4)
		key := s.keyFlag
		check := func(number, session string, exit int, code codes.Code) {
			t.Helper()
			s.want(t, exit, key, "submit", "deposit", "--number", number, "--session", session)
			s.want(t, exit, key, "outcome", "alice", number, "--session", session)

			out, err := s.postSigned(t, s.want(t, exitOK, key, "sign", "deposit", "--number", number, "--session", session))
			wantCode(t, err, code)
			if out.GetSession() > request.MaxNumber {
				t.Errorf("the session %d does not fit JavaScript's numbers", out.GetSession())
			}
		}

		for range 2 {
			check("10", "7", exitOK, codes.OK)
			check("10", "8", exitReused, codes.AlreadyExists)
			check("10", "0", exitOK, codes.OK)
			s.want(t, exitReused, key, "submit", "--number", "10", "another")

			s.want(t, exitOK, key, "submit", "--number", "5000", "closes the number")
			key = s.grantAlice(t)
		}
		check("11", "7", exitReused, codes.AlreadyExists)
		s.wants(t, exitNotExecuted, `"lost":true`, key, "outcome", "alice", "11", "--json")
		s.wantDeposits(t, 1)
	})
}

func TestTheProxyTellsSessionsApartEvenUnderAClosedNumber(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := shareID(t, 4)
		ask := s.startProxy(t)
		deposit := func(number, session int) string {
			return ask("/v1/submit", fmt.Sprintf(`{"client":"7","number":%d,"session":%d,"op":"ZGVwb3NpdA=="}`, number, session))
		}

		for range 2 {
			wantAll(t, deposit(10, 7), "200 {", `"replicas":[]`)
			wantAll(t, ask("/v1/submit", `{"client":"7","number":10,"session":7,"since":1,"op":"ZGVwb3NpdA=="}`), "200 {")
			wantAll(t, deposit(10, 8), "409 {")
			wantAll(t, deposit(10, 0), "200 {")
			wantAll(t, ask("/request", `{"id":[7,10],"data":"another"}`), "409 {")
			wantAll(t, ask("/v1/clients/7/outcomes/10?session=7", ""), "REPLY_STATUS_OK")
			wantAll(t, ask("/v1/clients/7/outcomes/10?session=8", ""), "REPLY_STATUS_REJECTED")

			wantAll(t, ask("/request", `{"id":[7,5000],"data":"closes the number"}`), "200 {")
		}
		wantAll(t, deposit(11, 7), "409 {", "never will be")
		wantAll(t, ask("/v1/clients/7/outcomes/11", ""), "REPLY_STATUS_NOT_EXECUTED")
		s.wantDeposits(t, 1)
	})
}

func TestAGoProgramDoesNotTakeAnothersWriteForItsAbandonedOne(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := shareID(t, 4)
		session := sure(s.program().Session("alice"))
		next := sure(session.Submit(t.Context(), []byte("first"))).Number + 1
		sure(s.submit(1, next, 7))

		for _, node := range s.Config.Nodes {
			testport.Shape(t, node.Addr(), testport.Link{Delay: 100 * time.Millisecond})
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := session.Submit(ctx, []byte("deposit"))
		unknown, ok := errors.AsType[*pbftclient.UnknownError](err)
		if !ok || unknown.Number != next || unknown.Since == 0 {
			t.Fatalf("got %#v, want an unknown outcome of number %d with a batch", err, next)
		}
		wantAll(t, err.Error(), "4 of 4 replicas connected, but too few have answered")

		restarted := sure(s.program().Session("alice"))
		if _, err := restarted.Send(ctx, unknown.ID(), []byte("deposit")); !errors.Is(err, pbftclient.ErrOutcomeUnknown) {
			t.Errorf("a retry that is not sent: got %v, want an unknown outcome", err)
		}
		_, err = restarted.Send(t.Context(), unknown.ID(), []byte("deposit"))
		if !errors.Is(err, pbftclient.ErrNumberReused) {
			t.Errorf("Send: got %v, want ErrNumberReused", err)
		}
	})
}

func TestTheAdviceAfterAChangeHasTimedOutNamesThatRequest(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.grantAlice(t)
		admin := r.AdminClient()
		testport.Spread(t, r.Config.Nodes, 100*time.Millisecond)

		err := pbftclient.ErrNotSent
		for timeout := time.Duration(0); errors.Is(err, pbftclient.ErrNotSent); timeout += 50 * time.Millisecond {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			_, err = admin.Grant(ctx, pbftclient.Grant{Name: "alice"})
			cancel()
		}

		out := fmt.Sprint(newTestbed("").howToFindOut(err))
		advice := regexp.MustCompile(`outcome \S+ \d+ --session \d+ --since \d+`).FindString(out)
		if advice == "" {
			t.Fatalf("there is no advice in %q", out)
		}
		time.Sleep(time.Minute)
		r.wants(t, exitOK, "status: OK", strings.Fields(strings.ReplaceAll(advice, "'", ""))...)
	})
}

func TestAStoredRequestNeedsNoHistoryFromBeforeIt(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 4", "ckpt_interval: 4", "history_bytes: 1 MiB", "history_keep: 1 MiB",
			"log_entries: delete_oldest")
		for range 24 {
			sure(r.AdminClient().SubmitAsAdmin(t.Context(), make([]byte, 200<<10)))
		}

		alice := r.grantAlice(t)
		options := pbftclient.FromConfig(r.Config)
		options.ClientID = "alice"
		options.Key = sure(keys.ReadKey(strings.TrimPrefix(alice, "--key=")))
		crashed := sure(pbftclient.New(options))
		id := sure(sure(crashed.Session("alice")).Prepare(t.Context()))
		crashed.Close()

		r.want(t, exitOK, alice, "submit", "--number", "5000", "closes the number")
		r.want(t, exitReused, append([]string{alice, "submit", "deposit"}, strings.Fields(retryFlags(id))...)...)
		r.want(t, exitExpired, alice, "submit", "deposit", "--number", fmt.Sprint(id.Number))
	})
}

func TestSubmitNeedsNoConfigurationFile(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		replicas := strings.Join(addrsOf(r.Config), ",")
		newTestbed("").want(t, exitOK, "--replicas", replicas, "submit", "--client", "me", "deposit")
		r.wantDeposits(t, 1)
	})
}
