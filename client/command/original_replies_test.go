//go:build !quick

package command

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// numbered is a fake replica that only reports a client's next number.
type numbered struct {
	pbftv1.UnimplementedClientServiceServer
	next uint64
}

func (r numbered) GetClientInfo(context.Context, *pbftv1.GetClientInfoRequest) (*pbftv1.GetClientInfoResponse, error) {
	return &pbftv1.GetClientInfoResponse{Next: r.next}, nil
}

func TestNextNumberIsVouchedForByACorrectReplica(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		for _, tt := range []struct {
			answers []uint64
			want    uint64
		}{
			{[]uint64{0, 0, 0, 0}, 0},
			{[]uint64{5, 5, 5, 5}, 5},
			{[]uint64{5, 1 << 60, 5, 5}, 5},       // a liar cannot raise the number
			{[]uint64{0, 5, 5, 5}, 5},             // nor lower it
			{[]uint64{10, 0, 0, 0}, 0},            // no other replica confirms it
			{[]uint64{3}, 3},                      // a cluster of one replica
			{[]uint64{9, 9, 2, 2, 2, 2, 2}, 2},    // two liars of seven
			{[]uint64{0, 0, 5, 5, 5, 5, 5}, 5},    // two replicas lag behind
			{[]uint64{0, 0, 1 << 52, 0, 0, 0}, 0}, // first run, f = 1
		} {
			var addrs []string
			for _, next := range tt.answers {
				addrs = append(addrs, serve(t, func(s *grpc.Server) {
					pbftv1.RegisterClientServiceServer(s, numbered{next: next})
				}))
			}
			m := &messenger{p: &newTestbed("").program, c: &cluster{addrs: addrs}, client: "0"}
			if got, err := m.askNextNumber(t.Context()); got != tt.want || err != nil {
				t.Errorf("%v gives %d, want %d: %v", tt.answers, got, tt.want, err)
			}
			m.c.close()
		}
	})
}

// replyBody returns a replica's reply to message 3 of client 0, with the JSON fields in more appended.
func replyBody(index int, more string) string {
	return fmt.Sprintf(`{"index": %d, "view": 0, "proposal": {"id": [0, 3], "client_url": "http://x/reply", `+
		`"timestamp": %d.5, "data": "3"}, "type": "reply"%s}`, index, index, more)
}

func TestRepliesCountOnceAndMustMatchAndComeFromKnownReplicas(t *testing.T) {
	for _, tt := range []struct {
		name    string
		replies []string
		agreed  bool
	}{
		{"two matching replies from different attempts", []string{replyBody(0, ""), replyBody(1, "")}, true},
		{"one twice", []string{replyBody(0, ""), replyBody(0, "")}, false},
		{"unknown fields", []string{replyBody(2, `, "new": [1]`), replyBody(3, `, "seq": 0`)}, true},
		{"a replica that does not exist", []string{replyBody(0, ""), replyBody(4, ""), replyBody(-1, "")}, false},
		{"another result", []string{replyBody(0, `, "result": "1"`), replyBody(1, `, "result": "2"`)}, false},
		{"another status", []string{replyBody(0, `, "status": "OK"`), replyBody(1, `, "status": "EXPIRED"`)}, false},
		{"two of three", []string{replyBody(0, `, "seq": 1`), replyBody(1, `, "seq": 2`), replyBody(2, `, "seq": 1`)}, true},
		{"the newest reply counts",
			[]string{replyBody(0, `, "seq": 1`), replyBody(0, `, "seq": 2`), replyBody(1, `, "seq": 1`)},
			false},
		{"another view", []string{replyBody(0, ""), strings.Replace(replyBody(1, ""), `"view": 0`, `"view": 1`, 1)}, false},
		{"another number", []string{replyBody(0, ""), strings.Replace(replyBody(1, ""), `[0, 3]`, `[0, 2]`, 1)}, false},
		{"another client", []string{replyBody(0, ""), strings.Replace(replyBody(1, ""), `[0, 3]`, `[1, 3]`, 1)}, false},
		{"other data", []string{replyBody(0, ""), strings.Replace(replyBody(1, ""), `"data": "3"`, `"data": "4"`, 1)}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tally := newTally(quorum.Everybody(4), 0)
			agreed := tally.start(3, "3")
			for _, body := range tt.replies {
				r, err := parseReply([]byte(body))
				if err != nil {
					t.Fatal(err)
				}
				tally.add(r)
			}
			if got := len(agreed) == 1; got != tt.agreed {
				t.Errorf("agreement is %t, want the opposite", got)
			}
		})
	}
}

func TestLateRepliesAreNotCountedForTheNextMessage(t *testing.T) {
	tally := newTally(quorum.Everybody(4), 0)
	late, err := parseReply([]byte(replyBody(0, "")))
	if err != nil {
		t.Fatal(err)
	}
	tally.add(late) // No message has been sent yet.
	first := tally.start(3, "3")
	for i := range 4 {
		*late.Index = i
		tally.add(late)
	}
	second := tally.start(4, "4")
	tally.add(late)
	if len(first) != 1 || len(second) != 0 {
		t.Errorf("got %d replies for the first message and %d for the second, want 1 and 0", len(first), len(second))
	}
}

func TestListenerRefusesWebPages(t *testing.T) {
	for _, c := range []struct {
		header, value string
		want          int
	}{
		{"Origin", "http://site.example", 403},
		{"Origin", "null", 403},
		{"Sec-Fetch-Site", "same-origin", 403}, // DNS rebinding makes a page look like this.
		{"User-Agent", "pbft", 200},
	} {
		tally := newTally(quorum.Everybody(4), 0)
		agreed := tally.start(3, "3")
		for index := range 2 {
			r := httptest.NewRequestWithContext(t.Context(), "POST", replyPath, strings.NewReader(replyBody(index, "")))
			r.Header.Set(c.header, c.value)
			w := httptest.NewRecorder()
			replyHandler(tally).ServeHTTP(w, r)
			if w.Code != c.want {
				t.Errorf("%s: %s: got status %d, want %d", c.header, c.value, w.Code, c.want)
			}
		}
		if got, want := len(agreed) > 0, c.want == 200; got != want {
			t.Errorf("%s: %s: counted is %t, want %t", c.header, c.value, got, want)
		}
	}
}

func TestListenerAnswersGarbageAndStaysAlive(t *testing.T) {
	tally := newTally(quorum.Everybody(4), 0)
	agreed := tally.start(3, "3")
	s := httptest.NewServer(replyHandler(tally))
	defer s.Close()
	send := func(method, path, body string) int {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, s.URL+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := s.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		if answer.StatusCode == http.StatusOK && answer.ContentLength != 0 {
			t.Errorf("%s: 200 with %d bytes, want none", body, answer.ContentLength)
		}
		return answer.StatusCode
	}
	for _, tt := range []struct {
		method, path, body string
		code               int
	}{
		{"GET", "/reply", "", 405},
		{"POST", "/", "{}", 404},
		{"POST", "/reply", "", 400},
		{"POST", "/reply", "null", 400},
		{"POST", "/reply", "[1,2,3]", 400},
		{"POST", "/reply", `"reply"`, 400},
		{"POST", "/reply", "{", 400},
		{"POST", "/reply", strings.Repeat(`{"proposal":`, 20000), 400},
		{"POST", "/reply", strings.Repeat("[", 20000), 400},
		{"POST", "/reply", replyBody(0, "") + "x", 400},
		{"POST", "/reply", strings.Replace(replyBody(0, ""), `"index": 0`, `"index": "0"`, 1), 400},
		{"POST", "/reply", strings.Replace(replyBody(0, ""), `"index": 0`, `"index": 1e99`, 1), 400},
		{"POST", "/reply", strings.Replace(replyBody(0, ""), `"index": 0, `, "", 1), 400},
		{"POST", "/reply", strings.Replace(replyBody(0, ""), `"view": 0, `, "", 1), 400},
		{"POST", "/reply", strings.Replace(replyBody(0, ""), `[0, 3]`, `[0, 3, 4]`, 1), 400},
		{"POST", "/reply", strings.Replace(replyBody(0, ""), `[0, 3]`, `[-1, -1]`, 1), 400},
		{"POST", "/reply", strings.Replace(replyBody(0, ""), `[0, 3]`, `["0", "3"]`, 1), 400},
		{"POST", "/reply", strings.Replace(replyBody(0, ""), `"data"`, `"date"`, 1), 400},
		{"POST", "/reply", strings.Repeat(" ", maxReplyBody+1), 413},
		{"POST", "/reply", replyBody(0, ""), 200},
		{"POST", "/reply", replyBody(99, ""), 200},
		{"POST", "/reply", replyBody(3, ""), 200},
		{"POST", "/reply", replyBody(2, ""), 200},
	} {
		if code := send(tt.method, tt.path, tt.body); code != tt.code {
			t.Errorf("%s %s %.80s: %d, want %d", tt.method, tt.path, tt.body, code, tt.code)
		}
	}
	if len(agreed) != 1 {
		t.Errorf("%d replies were agreed on, want 1", len(agreed))
	}
}
