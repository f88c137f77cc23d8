//go:build !quick

package command

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/keyhistory"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// shouting is a program that stores what no operation shows: "put K V" stores V in capitals. A timer deletes "brief".
const shouting = `
def apply(op):
    verb, key, value = op.split(" ")
    pbft.put(key, value.upper())
    if verb != "put":
        fail("refused")
    if value == "brief":
        pbft.set_timer(key, 0)
    pbft.emit("done", key)

def timer(key):
    pbft.delete(key)
`

type historyLine struct {
	Type, Position, Time, Client, Cause, Value, Resume string
	Number                                             uint64
	Gap                                                struct{ First, Last uint64 }
}

// changesIn returns the changes and gaps in the lines of a history, which must be complete, and its last resume.
func changesIn(t *testing.T, lines string) (all []historyLine, resume string) {
	t.Helper()
	var l historyLine
	for text := range strings.Lines(lines) {
		l = historyLine{}
		if err := json.Unmarshal([]byte(text), &l); err != nil {
			t.Fatalf("line %q: %v", text, err)
		}
		resume, l.Resume = l.Resume, "" // A seal gives all earlier batches another stamp.
		if l.Type != "end" && l.Type != "progress" {
			all = append(all, l)
		}
	}
	if l.Type != "end" {
		t.Fatalf("the history has no end:\n%s", lines)
	}
	return all, resume
}

// historyOf returns the changes of a key in short.
func (r *running) historyOf(t *testing.T, args ...string) string {
	t.Helper()
	changes, _ := changesIn(t, r.want(t, exitOK, append([]string{"history", "--json"}, args...)...))
	var all []string
	for _, l := range changes {
		name, _, _ := strings.Cut(l.Client, "/")
		all = append(all, strings.Join(strings.Fields(name+l.Cause+" "+l.Type+" "+l.Value), " "))
	}
	return strings.Join(all, ", ")
}

// startRegister starts a cluster of the application in which the key k has a history, and returns that.
func startRegister(t *testing.T, application string) (r *running, history string) {
	r = startSigned(t, "state_machine: "+application, "rules_version: 10", "durability: disk", "view_change_timeout: 2")
	anna := "--key=" + r.grantKey(t, "anna")
	bert := "--key=" + r.grantKey(t, "bert")
	if application == "program" {
		r.want(t, exitOK, "program", "propose", sourceFile(t, shouting))
	}

	for range 2 {
		r.want(t, exitOK, anna, "submit", "put k ONE", "--idempotency-key", "first")
	}
	r.want(t, exitApplication, bert, "submit", "cas k TWO")
	r.want(t, exitOK, bert, "submit", "put kk TWO")
	if application == "program" {
		r.want(t, exitOK, bert, "submit", "put k brief")
		history = "anna put ONE, bert put BRIEF, timer delete"
	} else {
		r.want(t, exitOK, bert, "put", "k", "BRIEF", "--ttl", "1s")
		history = "anna put ONE, bert put BRIEF, expiry delete"
	}
	time.Sleep(3 * time.Second)
	r.want(t, exitOK, "submit", "put k THREE")
	return r, history + ", admin put THREE"
}

func forBothApplications(t *testing.T, test func(t *testing.T, r *running, history string)) {
	for _, application := range []string{"kv", "program"} {
		t.Run(application, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				r, history := startRegister(t, application)
				if got := r.historyOf(t, "k"); got != history {
					t.Fatalf("got %s, want %s", got, history)
				}
				test(t, r, history)
			})
		})
	}
}

func TestEveryEntranceGivesTheSameHistory(t *testing.T) {
	t.Parallel()
	forBothApplications(t, func(t *testing.T, r *running, _ string) {
		key := r.grantKey(t, "auditor", "--rights", "history,backup")
		proxy := "http://" + r.serveProxy(t, key)
		lines := r.want(t, exitOK, "history", "k", "--json")
		changes, end := changesIn(t, lines)
		if got := string(sure(io.ReadAll(openStream(t, proxy+"/v1/history?key=k", http.StatusOK)))); got != lines {
			t.Errorf("the proxy gives\n%swant\n%s", got, lines)
		}
		for _, query := range []string{"", "?key=k&from=x", "?key=" + strings.Repeat("k", 1025)} {
			openStream(t, proxy+"/v1/history"+query, http.StatusBadRequest)
		}

		var inGo, overGRPC []string
		for x, err := range r.AdminClient().KeyHistory(t.Context(), "k", "") {
			inGo = append(inGo, fmt.Sprintf("%d %s %d %s %s %v", x.Kind, x.Client, x.Number, x.Cause, x.Value, err))
		}
		stream := sure(pbftv1.NewClusterServiceClient(r.connAs(t, 1, sure(keys.ReadKey(key)))).KeyHistory(
			t.Context(), &pbftv1.KeyHistoryRequest{Key: []byte("k")}))
		for response, err := stream.Recv(); !errors.Is(err, io.EOF); response, err = stream.Recv() {
			for _, x := range sure(response, err).GetItems() {
				overGRPC = append(overGRPC,
					fmt.Sprintf("%d %s %d %s %s <nil>", x.GetKind(), x.GetClient(), x.GetNumber(), x.GetCause(), x.GetValue()))
			}
		}
		first := fmt.Sprintf("%d %s %d  ONE <nil>", pbftclient.HistoryPut, changes[0].Client, changes[0].Number)
		if len(inGo) != len(changes)+1 || inGo[0] != first || fmt.Sprint(inGo) != fmt.Sprint(overGRPC) {
			t.Errorf("Go gives %q, and gRPC %q", inGo, overGRPC)
		}

		// The text has what a receipt needs.
		fields := strings.Fields(r.want(t, exitOK, "history", "k"))
		r.wants(t, exitOK, `"signatures"`, "receipt", fields[2], fields[3])
		r.wants(t, exitOK, "never changed; searched up to batch", "history", "absent")
		r.wants(t, exitOK, "no change since batch", "history", "k", "--from", end)
		r.wants(t, exitUsage, "a position must be", "history", "k", "--from", "x")

		r.want(t, exitOK, "submit", "put k FOUR")
		if got := r.historyOf(t, "k", "--from", end); got != "admin put FOUR" {
			t.Errorf("after the last search came %s", got)
		}
	})
}

// crash continues the cluster from what its disks hold while it is running.
func (r *running) crash(t *testing.T) {
	next := *r.Config
	next.DataDir = t.TempDir()
	if err := os.CopyFS(next.DataDir, os.DirFS(r.Config.DataDir)); err != nil {
		t.Fatal(err)
	}
	r.Config = &next
	r.RestartAll()
}

// replaceDisks gives each replica in turn an empty disk, and waits until it has refilled its history.
func (r *running) replaceDisks(t *testing.T) {
	requests := len(r.Dump(0))
	for i := range r.Config.Nodes {
		dir := r.DataDir(i)
		r.StopReplica(i)
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		r.Restart(i)
		r.WaitReady(i)
		testport.Until(t, "the history is refilled", func() bool { return len(r.Dump(i)) == requests })
		time.Sleep(time.Minute)
	}
}

func TestTheHistoryOfAKeySurvivesEveryRecovery(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	forBothApplications(t, func(t *testing.T, r *running, _ string) {
		want, _ := changesIn(t, r.want(t, exitOK, "history", "k", "--json"))
		check := func(after string) (resume string) {
			got, resume := changesIn(t, r.want(t, exitOK, "history", "k", "--json"))
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("after %s, the history is\n%v\nwant\n%v", after, got, want)
			}
			return resume
		}

		r.crash(t)
		check("a crash")
		r.RestartAll()
		check("a restart")
		r.beginAgain(t, false)
		resume := check("a seal")
		r.wants(t, exitOK, "no change since", "history", "k", "--from", resume)
		r.replaceDisks(t)
		check("replacing every disk")
		r.beginWith(t, true, "--history")
		check("a restore")

		// A backup without the history leaves a gap, and uses the numbers of later batches again.
		r.beginAgain(t, true)
		text := r.want(t, exitOK, "history", "k")
		if !regexp.MustCompile(`^batches 1 to \d+ are missing.*\nno change since batch \d+;`).MatchString(text) {
			t.Errorf("without a history, got:\n%s", text)
		}
		r.wants(t, exitFailed, "belongs to another history", "history", "k", "--from", "999999.0@"+strings.Repeat("1", 32))
	})
}

// searches returns the ways in which a user can search from a position. Each returns the last resume, or the error.
func (p *past) searches(t *testing.T) map[string]func(from string) string {
	client, proxy := p.connect(t), p.serveProxy(t, strings.TrimPrefix(p.alice, "--key="))
	service := pbftv1.NewClusterServiceClient(p.connAs(t, 1, p.Admin))
	lastResume := func(lines string) string {
		_, resume := changesIn(t, lines)
		return resume
	}

	return map[string]func(string) string{
		"pbft history": func(from string) string {
			b := newTestbed("")
			if code := b.main([]string{"history", "-c", p.file, p.alice, "--json", "k", "--from", from}); code != exitOK {
				return fmt.Sprintf("exit %d: %s", code, &b.stderr)
			}
			return lastResume(b.stdout.String())
		},
		"Go": func(from string) (resume string) {
			for item, err := range client.KeyHistory(t.Context(), "k", from) {
				if err != nil {
					return err.Error()
				}
				resume = item.Resume
			}
			return resume
		},
		"HTTP at a proxy": func(from string) string {
			web := http.Client{Transport: testport.Transport()}
			answer := sure(web.Get("http://" + proxy + "/v1/history?key=k&from=" + url.QueryEscape(from)))
			defer func() { _ = answer.Body.Close() }()
			text := string(sure(io.ReadAll(answer.Body)))
			if answer.StatusCode != http.StatusOK {
				return answer.Status + text
			}
			return lastResume(text)
		},
		"gRPC at a replica": func(from string) (resume string) {
			stream := sure(service.KeyHistory(t.Context(), &pbftv1.KeyHistoryRequest{Key: []byte("k"), From: from}))
			for response, err := stream.Recv(); !errors.Is(err, io.EOF); response, err = stream.Recv() {
				if err != nil {
					return err.Error()
				}
				resume = response.GetItems()[len(response.GetItems())-1].GetResume()
			}
			return resume
		},
	}
}

func TestASearchContinuesAfterAGapUntilTheNextRollback(t *testing.T) {
	testport.SimulateAt(t, withFloor, func(t *testing.T) {
		p := startPast(t, 10)
		p.goBack(t, true)
		p.write(t, "k", 6)
		p.config = p.Config
		_, p.backup, _ = p.saved(t, "--history=false")
		p.goBack(t, true)

		// The gap ends beyond the first rollback, where a plain position would be refused.
		var resumes []string
		collect := func() {
			for _, match := range regexp.MustCompile(`"resume":"(.*?)"`).FindAllStringSubmatch(
				p.want(t, exitOK, "history", "k", "--json"), -1) {
				resumes = append(resumes, match[1])
			}
		}
		collect()
		searches := p.searches(t)
		for _, name := range slices.Sorted(maps.Keys(searches)) {
			resumes = append(resumes, searches[name](""))
		}
		p.write(t, "k", 1)
		collect()

		for name, search := range searches { //maporder: each by itself
			for _, from := range resumes {
				if got := search(from); got != resumes[len(resumes)-1] {
					t.Errorf("%s does not continue from %s: %s", name, from, got)
				}
			}
		}

		p.goBack(t, true)
		p.write(t, "k", 2)
		for name, search := range p.searches(t) { //maporder: each by itself
			for _, from := range resumes {
				if got := search(from); !strings.Contains(got, "another history") {
					t.Errorf("%s from %s has missed the rollback: %s", name, from, got)
				}
			}
		}
	})
}

func TestASearchCannotBeginInTheFuture(t *testing.T) {
	testport.SimulateAt(t, withFloor, func(t *testing.T) {
		p := startPast(t, 10)
		searches := p.searches(t)
		next := sure(feed.ParseCursor(searches["Go"](""))).Position
		for name, refusal := range map[string]string{ //maporder: each by itself
			"pbft history": "exit 2", "Go": "INVALID", "HTTP at a proxy": "400", "gRPC at a replica": "InvalidArgument",
		} {
			if got := searches[name](next.String()); got != next.String() {
				t.Errorf("%s from the next batch: %s", name, got)
			}
			for _, from := range []string{next.Next().String(), fmt.Sprint(next.Batch + 1), "99999"} {
				wantAll(t, searches[name](from), refusal, "is in the future", fmt.Sprint("last batch is ", next.Seen()))
			}
		}
	})
}

func TestAGapIsReportedAlthoughEachReplicaHasAnotherOne(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 10", "view_change_timeout: 2")
		for i := range r.Config.Nodes {
			own := *r.Config
			own.HistoryBytes = (1 + i) << 20
			r.Config = &own
			r.Restart(i)
			r.WaitReady(i)
			time.Sleep(time.Minute)
		}

		// Only replicas 2 and 3 keep the first write of the key.
		writer := r.AdminClient()
		fill := func(writes int) {
			for range writes {
				sure(writer.Submit(t.Context(), []byte("put other "+strings.Repeat("x", 100<<10))))
			}
		}
		fill(30)
		old := sure(writer.Submit(t.Context(), []byte("put k old"))).N
		fill(25)
		r.want(t, exitOK, "put", "k", "new")
		if got := r.historyOf(t, "k"); got != "gap, admin put old, admin put new" {
			t.Errorf("got %s", got)
		}

		_, err := pbftv1.NewClusterServiceClient(r.Conn(0)).Prove(t.Context(), &pbftv1.ProveRequest{
			Subject: pbftv1.Subject_SUBJECT_WRITES, Op: fmt.Appendf(nil, "%d.0 %[1]d k", old), Nonce: make([]byte, 16),
		})
		if status.Code(err) != codes.Unavailable {
			t.Errorf("a replica has got a gap signed, although two others have the batch: %v", err)
		}

		// Now nobody confirms the batches that only replica 3 has.
		r.StopReplica(2)
		r.want(t, exitOK, "put", "other", "v")
		if got := r.historyOf(t, "k"); got != "gap, admin put new" {
			t.Errorf("while a replica is down, got %s", got)
		}
	})
}

func TestTheLastLineNeverClaimsMoreThanWasSearched(t *testing.T) {
	gap := keyhistory.Item{Kind: keyhistory.Gap, First: 1, Last: 4}
	lateGap := keyhistory.Item{Kind: keyhistory.Gap, First: 7, Last: 9}
	put := keyhistory.Item{Kind: keyhistory.Put, Client: "c/1 2 put", Value: []byte("a\nb")}
	for _, test := range []struct {
		first uint64
		items []keyhistory.Item
		want  string
	}{
		{1, nil, "never changed; searched up to batch 9"},
		{3, nil, "no change since batch 3; searched up to batch 9"},
		{1, []keyhistory.Item{gap}, "no change since batch 5; searched up to batch 9"},
		{1, []keyhistory.Item{lateGap}, "searched up to batch 9"},
		{1, []keyhistory.Item{gap, put}, "searched up to batch 9"},
	} {
		var text historyText
		for _, item := range test.items {
			text.line(&item)
		}
		if got := text.line(&keyhistory.Item{Kind: keyhistory.End, First: test.first, Last: 9}); got != test.want {
			t.Errorf("after %v, got %q, want %q", test.items, got, test.want)
		}
	}

	if got, want := new(historyText).line(&put), `1970-01-01T00:00:00Z  -  'c/1 2 put' 0  put  a\nb`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestTheHistoryOfAKeyOfKVNeedsOnlyTheRightHistory(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 9")
		r.want(t, exitOK, "put", "k", "v")
		r.wants(t, exitOK, "put  v", "--key", r.grantKey(t, "auditor", "--rights", "history"), "history", "k")
		r.wants(t, exitRefused, "the history right is missing",
			"--key", r.grantKey(t, "other", "--rights", "submit,events,backup"), "history", "k")
	})
}

func TestAClusterWithoutKeysHasTheHistoryOfAKey(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv")
		r.want(t, exitOK, "put", "k", "v")
		r.wants(t, exitOK, "put  v", "history", "k")
		wantLines(t, string(sure(io.ReadAll(openStream(t, r.URL(2, "/v1/history?key=k"), http.StatusOK)))), "put k v, end")
	})
}

func TestTheRaiseShowsAProgramsWritesOnlyToThoseWhoMayMirrorThem(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: program", "rules_version: 9")
		r.want(t, exitOK, "program", "propose", sourceFile(t, shouting))
		r.want(t, exitOK, "submit", "put k early")
		r.wants(t, exitRefused, "rules_version 10", "history", "k")
		r.want(t, exitOK, "member", "set", "rules_version=10")
		r.want(t, exitOK, "submit", "put k secret")

		both := r.grantKey(t, "auditor", "--rights", "history,backup")
		if got := r.historyOf(t, "k", "--key", both); got != "gap, admin put SECRET" {
			t.Errorf("got %s", got)
		}
		r.wants(t, exitRefused, "the history right is missing",
			"--key", r.grantKey(t, "copier", "--rights", "backup"), "history", "k")
		if records := r.readRecords(t, both); !bytes.Contains(records, []byte("SECRET")) {
			t.Error("a backup would lack the records of the writes")
		}

		curious := r.grantKey(t, "curious", "--rights", "submit,history,events,metrics")
		const missing = "the backup right is missing"
		r.wants(t, exitRefused, missing, "--key", curious, "history", "k")
		openStream(t, "http://"+r.serveProxy(t, curious)+"/v1/history?key=k", http.StatusForbidden)

		service := pbftv1.NewClusterServiceClient(r.connAs(t, 0, sure(keys.ReadKey(curious))))
		_, streamErr := sure(service.KeyHistory(t.Context(), &pbftv1.KeyHistoryRequest{Key: []byte("k")})).Recv()
		_, ownErr := service.Prove(t.Context(), &pbftv1.ProveRequest{
			Subject: pbftv1.Subject_SUBJECT_WRITES, Op: []byte("1.0 1 k"), Nonce: make([]byte, 16), Own: true,
		})
		if status.Code(streamErr) != codes.PermissionDenied || status.Code(ownErr) != codes.PermissionDenied {
			t.Errorf("a replica's own word gives %v and %v, want refusals", streamErr, ownErr)
		}

		events := r.want(t, exitOK, "--key", curious, "dump", "--events")
		shown := events + r.want(t, exitOK, "--key", curious, "dump") + string(r.readRecords(t, curious))
		if strings.Contains(shown, "SECRET") || strings.Contains(shown, "program/put") || !strings.Contains(shown, "secret") {
			t.Errorf("a key that may not mirror has got %q", shown)
		}
		if got := len(regexp.MustCompile(`"position":"\d+\.0"`).FindAllString(events, -1)); got != 2 {
			t.Errorf("the events have moved:\n%s", events)
		}
	})
}

// readRecords returns all that ReadHistory gives to a key.
func (r *running) readRecords(t *testing.T, key string) (records []byte) {
	service := pbftv1.NewClusterServiceClient(r.connAs(t, 0, sure(keys.ReadKey(key))))
	stream := sure(service.ReadHistory(t.Context(), &pbftv1.ReadHistoryRequest{First: 1, Last: archive.MaxBatch}))
	for part, err := stream.Recv(); !errors.Is(err, io.EOF); part, err = stream.Recv() {
		records = append(records, sure(part, err).GetData()...)
	}
	return records
}
