package orderedread_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	unit "github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/etcd"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/execution/orderedread"
	"github.com/pbft-go/pbft/server/internal/replay"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

// These stand for the verdicts in the results of lab.execute.
const (
	writes      = "(writes)"
	again       = "(again)"
	unsupported = "(unsupported)"
)

// A lab is an engine with one client.
type lab struct {
	*execution.Engine
	t      *testing.T
	number uint64
}

func newLab(t *testing.T, app statemachine.StateMachine, v rules.Versions) *lab {
	t.Helper()
	e, err := execution.New(execution.Config{
		Params: message.Params{
			Cluster: crypto.ClusterID{1}, ClientWindow: 8192, MaxCachedResult: 100, ReplyBytes: 1000, MaxClients: 100,
			RulesVersion: v.Rules, AppVersion: v.App,
		},
		HistoryBytes: 64 << 20, ResultCache: 1 << 20,
	}, app)
	if err != nil {
		t.Fatal(err)
	}
	return &lab{Engine: e, t: t}
}

func hosting(t *testing.T, app statemachine.StateMachine) *lab {
	t.Helper()
	return newLab(t, apps.NewHost(app, nil), rules.Versions{Rules: rules.OrderedReadsSince})
}

// execute executes batch n at the time 1000n. An operation that begins with a question mark is sent as a read.
func (l *lab) execute(ops ...string) (results []string) {
	l.t.Helper()
	var groups []request.GroupView
	for _, text := range ops {
		l.number++
		data, isRead := strings.CutPrefix(text, "?")
		r := request.Request{Number: l.number, Kind: request.KindOperation, Op: []byte(data)}
		if isRead {
			r.Kind = request.KindRead
		}

		g, err := request.ParseGroup((&request.Group{Client: "shop/1", Requests: []request.Request{r}}).Append(nil))
		if err != nil {
			l.t.Fatal(err)
		}
		groups = append(groups, g)
	}

	n := l.LastExecuted() + 1
	b := message.NewBatch(crypto.ClusterID{1}, message.Header{N: n, WallUS: int64(1000 * n)}, groups)
	out := l.Execute(&consensus.Exec{N: n, TimeUS: b.Header.WallUS, Digest: b.Digest, Batch: b})

	names := []string{request.Writes: writes, request.Again: again, request.Unsupported: unsupported}
	for i, r := range out.Blocks[0].Results {
		if strings.HasPrefix(ops[i], "?") {
			answer, verdict := request.ParseReadResult(r.Value)
			results = append(results, string(answer)+names[verdict])
		} else {
			results = append(results, string(r.Value))
		}
	}
	return results
}

func (l *lab) expect(ops []string, want ...string) {
	l.t.Helper()
	if got := l.execute(ops...); !slices.Equal(got, want) {
		l.t.Errorf("%q: got %q, want %q", ops, got, want)
	}
}

func (l *lab) knowsItWrites(op string) bool {
	answer, ok := l.Answer(request.AskIfWrites([]byte(op)))
	return ok && request.SaysWrites(answer)
}

func TestReadsFollowTheWritesOfTheirBatchAndChangeNothing(t *testing.T) {
	for _, app := range []statemachine.StateMachine{kv.New(), new(kv.WithPast)} {
		l := hosting(t, app)
		l.expect([]string{"?get k", "put k red", "?put k blue", "put j green", "?list "},
			"red", "OK", writes, "OK", "OK j k")
		l.expect([]string{"?delete k", "?cas k red blue", `?{"op":"delete","key":"k"}`, "?cas k red red", "?get k"},
			writes, writes, writes, "OK", "red")
		l.expect([]string{"?gte k"}, l.execute("gte k")...)
	}
}

func TestTheLogHasNoReads(t *testing.T) {
	hosting(t, log.New()).expect([]string{"?a", "b", "?c", "d"}, writes, "0", writes, "1")
}

func TestAStoredRefusalIsReadAsAValue(t *testing.T) {
	value := string(request.AppendReadResult(nil, nil, request.Again))
	hosting(t, kv.New()).expect([]string{"put k " + value, "?get k"}, "OK", value)
}

func TestReadsBeyondTheLimitAreToldToComeAgainAndCostWritesNothing(t *testing.T) {
	const size = 1 << 20
	const fitting = orderedread.MaxResults / size
	value := strings.Repeat("v", size)
	l := hosting(t, kv.New())
	l.execute("put k " + value)

	got := l.execute(append(slices.Repeat([]string{"?get k"}, fitting+2), "get k")...)
	want := append(slices.Repeat([]string{value}, fitting), again, again, value)
	if !slices.Equal(got, want) {
		t.Errorf("got %.12q, want %d values, two refusals and the operation's value", got, fitting)
	}
}

// onlyReads is a state whose batch consists of the given number of reads.
type onlyReads struct {
	*unit.Store
	count int
}

func (s onlyReads) OrderedReads() orderedread.Tail {
	return orderedread.Tail{Reads: s.count, Alone: true}
}

type ruledReads struct {
	onlyReads
	version uint64
}

func (s ruledReads) RulesVersion() uint64 { return s.version }

func TestFromVersion9ASmallAnswerIsGivenHoweverFullTheBatchIs(t *testing.T) {
	store := unit.NewStore(crypto.ClusterID{})
	store.Put([]byte("huge"), make([]byte, 2*orderedread.MaxResults))
	store.Put([]byte("quotes"), []byte(strings.Repeat(`"`, 3000)))
	store.Put([]byte("small"), []byte("v"))

	var ops []statemachine.Op
	for _, op := range []string{
		"get huge", "get huge", `{"op":"get","key":"quotes"}`, `{"op":"list","values":true}`,
		"get small", "get quotes", "list ", "cas small a a", `{"op":"list","prefix":"s","values":true}`, `{"op":`,
	} {
		ops = append(ops, statemachine.Op{Client: "c", Data: []byte(op)})
	}

	for version, want := range map[uint64]string{8: "ynnnnnnnnn", 9: "ynnnyyyyyy"} {
		var r statemachine.Results
		st := ruledReads{onlyReads: onlyReads{Store: store, count: len(ops)}, version: version}
		orderedread.Apply(apps.Strict(kv.New()), &statemachine.Batch{Ops: ops}, st, &r)

		var got strings.Builder
		for i := range ops {
			_, verdict := request.ParseReadResult(r.Get(i))
			got.WriteString(map[request.Verdict]string{request.Answered: "y", request.Again: "n"}[verdict])
		}
		if got.String() != want || r.Size() > 2*orderedread.MaxResults+4000 {
			t.Errorf("version %d answered the reads as %s in %d bytes, want %s", version, &got, r.Size(), want)
		}
	}
}

func TestABusyNameCannotShutOutAQuietOneButManyNamesMeetALimit(t *testing.T) {
	const size = 1 << 20
	const fitting = orderedread.MaxResults / size
	store := unit.NewStore(crypto.ClusterID{})
	store.Put([]byte("k"), make([]byte, size))

	ops := slices.Repeat([]statemachine.Op{{Client: "busy/1", Data: []byte("get k")}}, 2*fitting)
	for i := range fitting + 1 {
		ops = append(ops, statemachine.Op{Client: fmt.Sprint("quiet", i), Data: []byte("get k")})
	}

	var r statemachine.Results
	orderedread.Apply(apps.Strict(kv.New()), &statemachine.Batch{Ops: ops}, onlyReads{Store: store, count: len(ops)}, &r)

	var got strings.Builder
	for i := range ops {
		_, verdict := request.ParseReadResult(r.Get(i))
		got.WriteString(map[request.Verdict]string{request.Answered: "y", request.Again: "n"}[verdict])
	}
	yes := strings.Repeat("y", fitting)
	if want := yes + strings.Repeat("n", fitting) + yes + "n"; got.String() != want {
		t.Errorf("the reads were answered as %s, want %s", &got, want)
	}
}

func TestFeedsAndDumpsOmitReadsButReceiptsProveThem(t *testing.T) {
	l := hosting(t, kv.New())
	l.execute("?get k", "put k red", "?put k blue", "get k")

	var followed []string
	page, _ := l.Page(feed.Log, feed.Position{Batch: 1})
	for _, entry := range page.Entries {
		followed = append(followed, fmt.Sprintf("%d: %s = %s", entry.Index, entry.Op, entry.Value))
	}
	if want := []string{"0: put k red = OK", "1: get k = red"}; !slices.Equal(followed, want) {
		t.Errorf("the feed has %q, want %q", followed, want)
	}
	if dumped := l.Dump(1, 1<<20).Entries; len(dumped) != 2 || l.ExecutedRequests() != 2 {
		t.Errorf("the dump has %d entries, and %d operations were counted, want 2", len(dumped), l.ExecutedRequests())
	}

	receipt, result, err := l.Receipt("shop/1", 1)
	if err != nil || receipt.Kind != request.KindRead || string(result.Value) != "red" {
		t.Errorf("the receipt has kind %d and the result %q, with error %v", receipt.Kind, result.Value, err)
	}
}

func TestABatchOfReadsLeavesEarlierBatchesReadable(t *testing.T) {
	l := hosting(t, kv.New())
	l.execute("put k red")
	l.execute("?get k")

	if got, ok := l.AnswerAt(1, "", []byte("get k")); !ok || string(got) != "red" {
		t.Errorf("got %q, %t as of batch 1, want red", got, ok)
	}
}

// embedding adds a read to the Apply of kv, as a released application may.
type embedding struct {
	kv.WithPast
	calls int
}

func (a *embedding) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	a.calls++
	a.WithPast.Apply(b, st, r)
}

func TestAnApplicationThatHasNotOptedInSeesNoReads(t *testing.T) {
	app := new(embedding)
	l := hosting(t, app)
	l.expect([]string{"put k red", "?get k", "get k"}, "OK", unsupported, "red")
	l.expect([]string{"?size"}, unsupported)

	if app.calls != 1 || l.knowsItWrites("size") {
		t.Errorf("Apply was called %d times, want once, and nothing can be known to write", app.calls)
	}
}

// clock counts its operations, and has a read that needs the time. It opts in with version 1.
type clock struct{ applied, read int }

func (*clock) MaxVersion() uint64       { return 1 }
func (*clock) StrictReadsSince() uint64 { return 1 }

func (c *clock) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		c.applied++
		r.AddString("OK")
	}
}

func (c *clock) Read(op []byte, st statemachine.View, b []byte) ([]byte, bool) {
	c.read++
	timeUS, ok := statemachine.TimeOf(st)
	if !ok || string(op) != "now" {
		return b, false
	}
	return fmt.Append(b, statemachine.CallerOf(st), " at ", timeUS), true
}

func TestAnApplicationOptsInWithAnAgreedVersion(t *testing.T) {
	hosting(t, new(clock)).expect([]string{"?now"}, unsupported)

	app := new(clock)
	l := newLab(t, app, rules.Versions{Rules: rules.OrderedReadsSince, App: 1})
	if _, ok := l.AnswerFor("shop", []byte("now")); ok {
		t.Error("a read that was not ordered got the time")
	}

	l.expect([]string{"?now", "?tick"}, "shop at 1000", writes)
	if app.applied != 0 {
		t.Errorf("Apply got %d of the reads", app.applied)
	}
}

func TestAReplayRepeatsTheAnswersWithoutTheApplication(t *testing.T) {
	versions := rules.Versions{Rules: rules.OrderedReadsSince, App: 1}
	run := func(recorder *replay.Recorder) {
		l := newLab(t, recorder, versions)
		l.expect([]string{"?now", "tick", "?tick"}, "shop at 1000", "OK", writes)
		l.expect([]string{"?now"}, "shop at 2000")
	}
	first := replay.NewRecorder(apps.NewHost(new(clock), nil), 1<<20)
	run(first)

	app := new(clock)
	second := replay.NewRecorder(apps.NewHost(app, nil), 1<<20)
	second.Load(first.Effects(), 0)
	run(second)
	if *app != (clock{}) {
		t.Errorf("the replay has called the application: %+v", *app)
	}
}

func etcdRequest(q op.Request) string {
	return string((&op.Op{Kind: op.KindRequest, Request: q}).Encode())
}

var (
	etcdGet = etcdRequest(op.Request{Kind: op.Range, Span: op.Span{Key: []byte("k")}})
	etcdPut = etcdRequest(op.Request{Kind: op.Put, Span: op.Span{Key: []byte("k")}, Value: make([]byte, 100<<10)})
)

func TestEtcdAnswersReadsWithinItsBudgetAndRefusesWrites(t *testing.T) {
	grant := string((&op.Op{Kind: op.KindGrant, Lease: 7, TTL: 60}).Encode())
	keepAlive := string((&op.Op{Kind: op.KindKeepAlive, Lease: 7}).Encode())
	timeToLive := string((&op.Op{Kind: op.KindTimeToLive, Lease: 7}).Encode())

	l := hosting(t, etcd.New())
	l.execute(etcdPut, grant)
	for _, read := range []string{etcdGet, timeToLive} {
		want, _ := l.Answer([]byte(read))
		l.expect([]string{"?" + etcdPut, "?" + keepAlive, "?" + read}, writes, writes, string(want))
	}

	// These results would fit into MaxResults.
	flood := l.execute(slices.Repeat([]string{"?" + etcdGet}, 100)...)
	if flood[0] == again || flood[99] != again || l.execute("?" + etcdGet)[0] != flood[0] {
		t.Error("the last reads of a flood should have been left to the next batch")
	}
}

func TestWritesAreKnownUnderEarlierRules(t *testing.T) {
	for _, test := range []struct {
		app         statemachine.StateMachine
		version     uint64
		write, read string
	}{
		{app: kv.New(), write: "put k v", read: "get k"},
		{app: etcd.New(), write: etcdPut, read: etcdGet},
		{app: new(clock), version: 1, write: "tick", read: "now"},
	} {
		l := newLab(t, apps.NewHost(test.app, nil), rules.Versions{Rules: rules.OrderedReadsSince - 1, App: test.version})
		if !l.knowsItWrites(test.write) || l.knowsItWrites(test.read) {
			t.Errorf("%T does not tell %.20q from %.20q", test.app, test.write, test.read)
		}
	}
}
