//go:build !quick

package command

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	addOne  = `{"op":"add","key":"n","amount":1}`
	addFive = `{"op":"add","key":"n","amount":5}`
)

// sumIn returns the number in the result of an addition, or the beginning of any other result.
func sumIn(result []byte) string {
	if sum := regexp.MustCompile(`[0-9]+`).Find(result); sum != nil {
		return string(sum)
	}
	return fmt.Sprintf("%.20s", result)
}

// A grouped is a write of a group. Its idempotency key may be empty.
type grouped struct {
	number  uint64
	op, key string
}

func (w grouped) request() request.Request {
	r := request.Request{Number: w.number, Kind: request.KindOperation, Op: []byte(w.op), ClientTime: request.NoClientTime}
	if w.key != "" {
		r.Key = idempotency.Header{Key: idempotency.DigestOf(w.key)}.Bytes()
	}
	return r
}

// additions returns writes that each add 1 to the same counter.
func additions(first uint64, count int) (writes []grouped) {
	for i := range uint64(count) {
		writes = append(writes, grouped{number: first + i, op: addOne})
	}
	return writes
}

// groupers starts a cluster of kv in which alice sends groups.
func groupers(t *testing.T, settings ...string) *sharedID {
	settings = append(settings, "state_machine: kv", "rules_version: 9")
	s := &sharedID{t: t, running: startSigned(t, settings...)}
	s.keyFlag, s.options = s.grantAlice(t), pbftclient.FromConfig(s.Config)
	s.options.ClientID, s.options.Key = "alice", sure(keys.ReadKey(strings.TrimPrefix(s.keyFlag, "--key=")))
	return s
}

func (s *sharedID) signRequests(session uint64, requests ...request.Request) *pbftv1.SubmitGroupRequest {
	signed := (&request.Group{Client: s.options.ClientID, Session: session, Requests: requests}).AppendSigned(nil)
	signature := request.SignGroup(crypto.NewSigner(s.options.Key), s.Config.ClusterID, signed)
	return &pbftv1.SubmitGroupRequest{Group: signed, Signature: signature[:]}
}

func (s *sharedID) signGroup(named uint32, writes ...grouped) *pbftv1.SubmitGroupRequest {
	var requests []request.Request
	for _, w := range writes {
		requests = append(requests, w.request())
	}
	return s.signRequests(uint64(named)<<32, requests...)
}

func (s *sharedID) submitGroup(replica int, in *pbftv1.SubmitGroupRequest) (*pbftv1.SubmitGroupResponse, error) {
	return pbftv1.NewClusterServiceClient(s.Conn(replica)).SubmitGroup(s.t.Context(), in)
}

// submitAlone sends a write of a group as the libraries do if the group's answer has not proved it executed.
func (s *sharedID) submitAlone(replica int, named uint32, w grouped) (*pbftv1.SubmitResponse, error) {
	signed := s.signRequests(request.SignedSession(s.Config.ClusterID, uint64(named), []byte(w.op)), w.request())
	in := &pbftv1.SubmitRequest{
		Client: "alice", Session: uint64(named), Number: w.number, Op: []byte(w.op),
		Signature: signed.GetSignature(), Prove: new(true),
	}
	if w.key != "" {
		in.IdempotencyKey = &w.key
	}
	return pbftv1.NewClientServiceClient(s.Conn(replica)).Submit(s.t.Context(), in)
}

// proven verifies the response to a group, and returns "number=result" for each write that it proves executed.
func (s *sharedID) proven(in *pbftv1.SubmitGroupRequest, out *pbftv1.SubmitGroupResponse) (results []string) {
	s.t.Helper()
	cluster, group := s.Config.ClusterID, sure(signedanswer.ParseGroup(in))
	sure(pbftclient.VerifyAnswer(s.Config, out.GetAnswer()))
	sure(0, signedanswer.CheckResults(cluster, out))
	if !signedanswer.Matches(&pbftv1.ProveResponse{Answer: out.GetAnswer()}, signedanswer.QueryOf(&group).Question(), "") {
		s.t.Fatalf("the answer is about another group: %v", out.GetAnswer())
	}

	entries := signedanswer.ParseGroupOutcome(out.GetAnswer().GetResult()).Entries
	var r request.Request
	for cursor := group.Cursor(); cursor.Next(&r); {
		if i := slices.IndexFunc(entries, func(e signedanswer.GroupEntry) bool {
			return e.Number == r.Number && e.Request == signedanswer.RequestDigest(cluster, &r)
		}); i >= 0 {
			results = append(results, fmt.Sprintf("%d=%s", r.Number, sumIn(out.GetResults()[i])))
		}
	}
	return results
}

func (s *sharedID) wantProven(replica int, in *pbftv1.SubmitGroupRequest, want ...string) {
	s.t.Helper()
	if got := s.proven(in, sure(s.submitGroup(replica, in))); !slices.Equal(got, want) {
		s.t.Errorf("replica %d proves %q, want %q", replica, got, want)
	}
}

func (s *sharedID) wantCounter(want int) {
	s.t.Helper()
	if got := strings.TrimSpace(s.want(s.t, exitOK, s.keyFlag, "get", "n")); got != fmt.Sprint(want) {
		s.t.Errorf("the counter is %s, want %d", got, want)
	}
}

func TestAGroupIsExecutedOnceWhereverItIsSent(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := groupers(t)
		testport.Spread(t, s.Config.Nodes, time.Millisecond)
		in := s.signGroup(7, grouped{10, addOne, ""}, grouped{11, addOne, "k"}, grouped{15, addOne, ""})
		want := []string{"10=1", "11=2", "15=3"}

		began := time.Now()
		var callers sync.WaitGroup
		for i := range 4 {
			callers.Go(func() { s.wantProven(i, in, want...) })
		}
		callers.Wait()
		s.wantProven(2, in, want...)
		if took := time.Since(began); took >= s.Config.ClientRetry/2 {
			t.Errorf("the calls took %v, so some have waited for a timeout", took)
		}

		text := s.startProxy(t)("/v1/submit_group", string(sure(wire.Marshaler{}.Marshal(in))))
		relayed := &pbftv1.SubmitGroupResponse{}
		sure(0, wire.Marshaler{}.Unmarshal([]byte(text[4:]), relayed))
		if got := s.proven(in, relayed); !slices.Equal(got, want) || relayed.GetNext() != 16 {
			t.Errorf("the proxy proves %q with the next number %d, want %q and 16", got, relayed.GetNext(), want)
		}
		s.wantCounter(3)
	})
}

// A replica that answered ALREADY_EXISTS would have the caller execute the write again under a new number.
func TestAWriteOfAGroupIsRecognisedWhenItIsSentAlone(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := groupers(t, "client_window: 64")
		writes := []grouped{{10, addOne, ""}, {11, addOne, "k"}}
		s.wantProven(1, s.signGroup(7, writes...), "10=1", "11=2")

		for i, w := range writes {
			out, err := s.submitAlone(2, 7, w)
			if got, want := sumIn(out.GetReceipt().GetResult()), fmt.Sprint(i+1); got != want {
				t.Errorf("the executed request %d was denied: got %q and %v, want %q", w.number, got, err, want)
			}
		}
		if _, err := s.submitAlone(2, 8, writes[0]); status.Code(err) != codes.AlreadyExists {
			t.Errorf("the same operation of another session: got %v, want ALREADY_EXISTS", err)
		}
		if _, err := s.submitAlone(2, 7, grouped{10, addFive, ""}); status.Code(err) != codes.AlreadyExists {
			t.Errorf("another operation of the same session: got %v, want ALREADY_EXISTS", err)
		}
		s.wantCounter(2)
	})
}

func TestTheAnswerForAGroupListsOnlyWhatItHasExecuted(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := groupers(t, "client_window: 64")
		testport.Spread(t, s.Config.Nodes, time.Millisecond)
		began := time.Now()

		// Another process has used 10, with the same operation, and 11 has overtaken its own group.
		sure(s.submitAlone(0, 99, grouped{10, addOne, ""}))
		sure(s.submitAlone(0, 7, grouped{11, addOne, ""}))
		twice := []grouped{{12, addOne, "k"}, {13, addOne, "k"}}
		s.wantProven(1, s.signGroup(7, append(additions(10, 2), twice...)...), "12=3")
		if out := sure(s.submitAlone(3, 7, twice[1])); !out.GetRepeated() || sumIn(out.GetResult()) != "3" {
			t.Errorf("the second write with the key: got %v, want a repeat with the result 3", out)
		}

		// A session that is reused by mistake gets no proof for an operation that was not executed.
		s.wantProven(2, s.signGroup(7, grouped{12, addFive, "k"}))

		s.wantProven(3, s.signGroup(8, additions(1000, 1)...), "1000=4")
		for name, in := range map[string]*pbftv1.SubmitGroupRequest{ //maporder: independent cases
			"used numbers":   s.signGroup(9, additions(1000, 1)...),
			"closed numbers": s.signGroup(9, additions(20, 3)...),
			"a known key":    s.signGroup(9, grouped{1001, addOne, "k"}),
		} {
			if _, err := s.submitGroup(1, in); status.Code(err) != codes.FailedPrecondition {
				t.Errorf("%s: got %v, want FAILED_PRECONDITION", name, err)
			}
		}

		if took := time.Since(began); took >= s.Config.ClientRetry/2 {
			t.Errorf("the calls took %v, so some have waited for a timeout", took)
		}
		s.wantCounter(4)
	})
}

func TestGroupsThatCompeteForTheirNumbersEachLearnTheirShare(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := groupers(t)
		testport.Spread(t, s.Config.Nodes, 10*time.Millisecond)
		primary := pbftv1.NewClusterServiceClient(s.Conn(0))
		sure(primary.SubmitGroup(t.Context(), s.signGroup(99, grouped{1, "get n", ""})))

		// The primary gets more groups at once than batches can be under way, so some that overlap share a batch.
		var callers sync.WaitGroup
		var won [40][]string
		for i := range won {
			callers.Go(func() {
				time.Sleep(time.Duration(i) * time.Microsecond) // In this order, each group wins a number.
				in := s.signGroup(uint32(1+i), additions(uint64(10+i), 4)...)
				if out, err := primary.SubmitGroup(t.Context(), in); err == nil {
					won[i] = s.proven(in, out)
				} else if status.Code(err) != codes.FailedPrecondition {
					t.Error(err)
				}
			})
		}
		callers.Wait()

		var numbers []string
		for _, result := range slices.Concat(won[:]...) {
			numbers = append(numbers, result[:2])
		}
		if slices.Sort(numbers); len(numbers) != 43 || len(slices.Compact(numbers)) != 43 {
			t.Errorf("the groups have been told %q, want each number from 10 to 52 once", won)
		}
		s.wantCounter(43)
	})
}

// A caller chooses its session, so one client can copy another's.
func TestTwoClientsWithOneSessionEachLearnOnlyTheirOwnResults(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := groupers(t)
		testport.Spread(t, s.Config.Nodes, 10*time.Millisecond)
		twin := *s
		twin.options.ClientID = "alice/twin"

		primary := pbftv1.NewClusterServiceClient(s.Conn(0))
		clients := []*sharedID{s, &twin}
		for _, c := range clients {
			sure(primary.SubmitGroup(t.Context(), c.signGroup(99, grouped{1, "get n", ""})))
		}

		// The primary gets more groups at once than batches can be under way, so some pairs share a batch.
		var callers sync.WaitGroup
		var sums [40]string
		for i := range sums {
			callers.Go(func() {
				time.Sleep(time.Duration(i) * time.Microsecond)
				in := clients[i%2].signGroup(7, additions(uint64(10+i/2), 1)...)
				out, err := primary.SubmitGroup(t.Context(), in)
				if results := out.GetResults(); len(results) != 1 {
					t.Errorf("got the results %q and %v, want only that of the client's own write", results, err)
					return
				}
				_, sums[i], _ = strings.Cut(s.proven(in, out)[0], "=")
			})
		}
		callers.Wait()

		if distinct := slices.Compact(slices.Sorted(slices.Values(sums[:]))); len(distinct) != len(sums) {
			t.Errorf("the clients have been told the sums %q, want each once", sums)
		}
		s.wantCounter(len(sums))
	})
}

func TestAGroupIsAnsweredWhileThePrimaryIsReplaced(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := groupers(t)
		s.wantProven(2, s.signGroup(7, additions(0, 1)...), "0=1")
		s.StopReplica(0)

		in := s.signGroup(8, additions(1, request.MaxGroup)...)
		if got := s.proven(in, sure(s.submitGroup(2, in))); len(got) != request.MaxGroup {
			t.Errorf("%d writes are proved, want %d", len(got), request.MaxGroup)
		}
	})
}

func TestTheResultsOfAGroupFitIntoOneResponse(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := groupers(t)
		const size = 200 << 10
		sure(s.submitAlone(0, 1, grouped{0, "put big " + strings.Repeat("x", size), ""}))

		var writes []grouped
		for number := range uint64(20) {
			writes = append(writes, grouped{1 + number, "get big", ""})
		}
		in := s.signGroup(7, append(writes, grouped{30, addOne, ""})...)
		got := s.proven(in, sure(s.submitGroup(1, in)))
		if len(got) < 2 || len(got) > signedanswer.MaxGroupResults/size+1 || got[len(got)-1] != "30=1" {
			t.Errorf("got %q, want the small result, and no more large ones than fit", got)
		}
	})
}

func TestABadGroupIsRefusedWithItsReason(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := groupers(t)
		good := s.signGroup(7, additions(1, 2)...)
		edited := func(edit func(*request.Request)) *pbftv1.SubmitGroupRequest {
			r := additions(1, 1)[0].request()
			edit(&r)
			return s.signRequests(7<<32, r)
		}
		with := func(group, signature []byte) *pbftv1.SubmitGroupRequest {
			return &pbftv1.SubmitGroupRequest{Group: group, Signature: signature}
		}
		large := strings.Repeat("x", request.MaxGroupBytes/2)
		tooLarge := strings.Repeat("x", s.Config.MaxOperationBytes()+1)

		for _, c := range []struct {
			in   *pbftv1.SubmitGroupRequest
			code codes.Code
			text string
		}{
			{with(nil, nil), codes.InvalidArgument, "96 bytes"},
			{with(good.GetGroup()[:30], good.GetSignature()), codes.InvalidArgument, "malformed"},
			{with(slices.Concat(good.GetGroup(), []byte{0}), good.GetSignature()), codes.InvalidArgument, "malformed"},
			{with(good.GetGroup(), s.signGroup(8, additions(1, 2)...).GetSignature()), codes.Unauthenticated, "signature"},
			{s.signGroup(0, additions(1, 2)...), codes.InvalidArgument, "session 0"},
			{s.signGroup(7, additions(1, request.MaxGroup+1)...), codes.InvalidArgument, "between 1 and 256"},
			{s.signGroup(7, grouped{2, "a", ""}, grouped{1, "b", ""}), codes.InvalidArgument, "must increase"},
			{s.signGroup(7, grouped{1, large, ""}, grouped{2, large, ""}), codes.InvalidArgument, "limit of 262144"},
			{s.signGroup(7, grouped{3, tooLarge, ""}), codes.InvalidArgument, "the operation of request 3: has"},
			{s.signGroup(7, grouped{request.MaxNumber, "a", ""}), codes.InvalidArgument, "would close"},
			{edited(func(r *request.Request) { r.Kind = request.KindConfig }), codes.InvalidArgument, "only operations"},
			{edited(func(r *request.Request) { r.ReplyURL = []byte("x") }), codes.InvalidArgument, "reply URL"},
		} {
			if _, err := s.submitGroup(1, c.in); status.Code(err) != c.code || !strings.Contains(err.Error(), c.text) {
				t.Errorf("got %v, want %v with %q", err, c.code, c.text)
			}
		}

		// Only the sender of a group may learn of its results in this way.
		group := sure(signedanswer.ParseGroup(good))
		_, err := pbftv1.NewClusterServiceClient(s.Conn(1)).Prove(t.Context(), signedanswer.QueryOf(&group).Question())
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("a question about a group: got %v, want INVALID_ARGUMENT", err)
		}

		s.wantProven(1, good, "1=1", "2=2")
		s.want(t, exitOK, "revoke", "alice")
		if _, err := s.submitGroup(1, good); status.Code(err) != codes.Unauthenticated {
			t.Errorf("the group of a revoked key: got %v, want UNAUTHENTICATED", err)
		}
	})
}

func TestNoGroupIsOrderedUnderOlderRules(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := shareID(t, 8)
		_, err := s.submitGroup(1, s.signGroup(7, additions(1, 2)...))
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "rules version 9") {
			t.Errorf("got %v, want INVALID_ARGUMENT that names rules version 9", err)
		}
		if _, err := s.outcome(1); status.Code(err) != codes.NotFound {
			t.Errorf("the outcome of its first number: got %v, want NOT_FOUND", err)
		}
	})
}

func TestTheAccessLogNamesEachExecutedWriteOfAGroup(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		s := groupers(t)
		web, log := filepath.Join(t.TempDir(), "web.pem"), filepath.Join(t.TempDir(), "access.log")
		s.want(t, exitOK, "grant", "web", keyFile(t, web))
		url := "http://" + s.serveProxy(t, web, "--access-log", log) + "/v1/submit_group"

		sure(s.submitAlone(0, 99, grouped{11, addOne, ""}))
		body := sure(wire.Marshaler{}.Marshal(s.signGroup(7, additions(10, 3)...)))
		post(t, &http.Client{Transport: testport.Transport()}, url, string(body))

		var logged []string
		testport.Until(t, "the log has two lines", func() bool {
			logged = slices.Collect(strings.Lines(string(sure(os.ReadFile(log)))))
			return len(logged) == 2
		})
		wantAll(t, logged[0], `"client":"alice"`, `"number":10`, `"status":"200"`)
		wantAll(t, logged[1], `"client":"alice"`, `"number":12`, `"status":"200"`)
	})
}
