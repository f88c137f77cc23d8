//go:build !quick

package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// historian is a fake replica that only answers Dump.
type historian struct {
	pbftv1.UnimplementedAdminServiceServer
	dump func(from uint64) (*pbftv1.DumpResponse, error)
}

func (h historian) Dump(_ context.Context, r *pbftv1.DumpRequest) (*pbftv1.DumpResponse, error) {
	return h.dump(r.GetFrom())
}

// historians serves the fake replicas until the test ends, and returns their addresses as a value for --replicas.
func historians(t *testing.T, all []historian) string {
	t.Helper()
	var addrs []string
	for _, h := range all {
		addrs = append(addrs, serve(t, func(s *grpc.Server) { pbftv1.RegisterAdminServiceServer(s, h) }))
	}
	return strings.Join(addrs, ",")
}

// serve runs a gRPC server until the test ends, and returns its address.
func serve(t *testing.T, register func(*grpc.Server)) string {
	t.Helper()
	ln := testport.Listen(t)
	s := grpc.NewServer()
	register(s)
	go func() { _ = s.Serve(ln) }()
	t.Cleanup(s.Stop)
	return ln.Addr().String()
}

// holds returns a replica that has executed one batch for each character of held. A letter is a batch with that
// operation, "-" is a null batch, and a space is a batch that the replica no longer has. A page holds three batches.
func holds(held string) historian {
	last := uint64(len(held))
	has := func(n uint64) bool { return n <= last && held[n-1] != ' ' }
	return historian{dump: func(from uint64) (*pbftv1.DumpResponse, error) {
		p := &pbftv1.DumpResponse{Begin: from}
		for p.Begin <= last && !has(p.Begin) {
			p.Begin++
		}
		for p.End = p.Begin; has(p.End) && p.End < p.Begin+3; p.End++ {
			if held[p.End-1] != '-' {
				p.Entries = append(p.Entries, &pbftv1.DumpEntry{Client: "7", Number: p.End, Op: []byte{held[p.End-1]}, N: p.End})
			}
		}
		if p.End <= last {
			p.Next = p.End
		}
		return p, nil
	}}
}

// until returns a replica that behaves like h for requests that start below from, and otherwise returns p and err.
func (h historian) until(from uint64, p *pbftv1.DumpResponse, err error) historian {
	return historian{dump: func(n uint64) (*pbftv1.DumpResponse, error) {
		if n >= from {
			return p, err
		}
		return h.dump(n)
	}}
}

func TestADumpFillsOneReplicasGapsFromTheOthers(t *testing.T) {
	t.Parallel()
	const incomplete = "client: the dump is incomplete; with --json, the output marks the gaps instead\n"
	gone, all := holds("").until(0, nil, errors.New("gone")), holds("abcdefgh")
	for _, tt := range []struct {
		name     string
		replicas []historian
		replica  string // the value of --replica
		want     string // the expected operations, one letter each
		says     string // the expected end of standard error
		code     int
	}{
		{name: "nothing was ordered", replicas: []historian{holds(""), holds(""), holds(""), holds("")}},
		{name: "the first replica is behind", replicas: []historian{holds("ab"), all, gone, all}, want: "abcdefgh"},
		{
			name: "two have everything", replicas: []historian{gone, all, all, gone}, want: "abcdefgh",
			says: "batches from 9 on may be missing\n", code: exitFailed,
		},
		{
			name: "only one answers", replicas: []historian{gone, all, gone, gone},
			says: "batches from 1 on may be missing\n", code: exitFailed,
		},
		{name: "the only one is trusted", replicas: []historian{gone, all, gone, gone}, replica: "1", want: "abcdefgh",
			says: "without --replica, f+1 replicas must agree\n"},
		{
			name: "only an empty one answers", replicas: []historian{gone, holds(""), gone, gone},
			says: "batches from 1 on may be missing\n", code: exitFailed,
		},
		{
			name: "one of two is behind", replicas: []historian{holds("ab"), gone, gone, all}, want: "ab",
			says: "batches from 3 on may be missing\n", code: exitFailed,
		},
		{
			name: "the trusted one fails", replicas: []historian{all.until(4, nil, errors.New("gone")), all, all, all},
			replica: "0", want: "abc", says: "batches from 4 on may be missing\n", code: exitFailed,
		},
		{
			name: "only one is ahead", replicas: []historian{holds("ab"), holds(""), gone, all}, want: "ab",
			says: "batches from 3 on may be missing\n", code: exitFailed,
		},
		{
			name: "a replica fetched its state", want: "abcdefghijkl",
			replicas: []historian{holds("abcd     jkl"), holds("a      hi   "), holds("    efg     "), holds(" bcdefghijkl")},
		},
		{name: "null batches at the end",
			replicas: []historian{holds("ab      "), holds("  cdef--"), holds("abcdef--"), gone}, want: "abcdef"},
		{
			name:     "no replica has everything",
			replicas: []historian{holds("  cd   hij"), holds("  cd   hij"), gone, holds("       hij")},
			want:     "cdhij",
			says:     "client: batches 1 to 2 are missing\nclient: batches 5 to 7 are missing\n" + incomplete,
			code:     exitFailed,
		},
		{
			name:     "a liar fills a gap",
			replicas: []historian{holds("XXXXefg"), holds("    efg"), holds("    efg"), holds("    efg")}, want: "efg",
			says: "client: batches 1 to 4 are missing\n" + incomplete, code: exitFailed,
		},
		{name: "a liar adds a batch", replicas: []historian{holds("abcX"), holds("abc"), holds("abc"), holds("abc")},
			want: "abc"},
		{name: "a liar hides the end", replicas: []historian{holds("ab"), holds("ab"), all, all}, want: "abcdefgh"},
		{
			name: "a liar skips ahead", want: "ab", says: "batches from 3 on may be missing\n", code: exitFailed,
			replicas: []historian{
				holds("").until(0, &pbftv1.DumpResponse{Begin: 1 << 60, End: 1 << 60}, nil), holds("ab"), holds("ab"), gone,
			},
		},
		{
			name: "a single replica is asked", replicas: []historian{all, holds("  c   g "), all, all}, replica: "1", want: "cg",
			says: "client: this is the claim of replica 1 alone; without --replica, f+1 replicas must agree\n" +
				"client: batches 1 to 2 are missing\nclient: batches 4 to 6 are missing\nclient: batches 8 to 8 are missing\n" +
				incomplete,
			code: exitFailed,
		},
		{name: "one replica fails midway", replicas: []historian{all.until(4, nil, errors.New("gone")), all, all, all},
			want: "abcdefgh"},
		{
			name: "one of two fails", replicas: []historian{all.until(4, nil, errors.New("gone")), all, gone, gone},
			want: "abc", says: "batches from 4 on may be missing\n", code: exitFailed,
		},
		{name: "nobody answers", replicas: []historian{gone, gone, gone, gone}, says: "gone\n", code: exitFailed},
		{name: "a liar stalls", replicas: []historian{all.until(4, &pbftv1.DumpResponse{Begin: 4, End: 4, Next: 4},
			nil), all, all, all}, want: "abcdefgh"},
		{name: "a liar goes back",
			replicas: []historian{all.until(4, &pbftv1.DumpResponse{Begin: 1, End: 9}, nil), all, all, all}, want: "abcdefgh"},
		{
			name: "a liar repeats itself", want: "abcdefgh",
			replicas: []historian{
				all.until(4, &pbftv1.DumpResponse{Begin: 4, End: 5, Entries: []*pbftv1.DumpEntry{{N: 3}}}, nil), all, all, all,
			},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				b := newTestbed("")
				args := []string{"dump", "--replicas", historians(t, tt.replicas)}
				if tt.replica != "" {
					args = append(args, "--replica", tt.replica)
				}
				b.want(t, tt.code, args...)
				if got := b.stderr.String(); !strings.HasSuffix(got, tt.says) || tt.says == "" && got != "" {
					t.Errorf("standard error %q, want %q", got, tt.says)
				}
				if got := operations(t, b.stdout.Bytes()); got != tt.want {
					t.Errorf("dump %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// The errors of submit and outcome tell users to check with dump whether a request was executed, so a single replica
// must not be able to falsify a dump.
func TestADumpDoesNotRelyOnOneReplica(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		slow := historian{dump: func(from uint64) (*pbftv1.DumpResponse, error) {
			time.Sleep(time.Second)
			return holds("abc").dump(from)
		}}
		b := newTestbed("")
		b.want(t, exitOK, "dump", "--replicas", historians(t, []historian{holds("aX"), slow, slow, slow}))
		if got := operations(t, b.stdout.Bytes()); got != "abc" || !strings.Contains(b.stderr.String(), "replica 0 at") {
			t.Errorf("three replicas have a, b and c; the dump is %q, with the warnings %q", got, &b.stderr)
		}
	})
}

// operations returns the concatenated operations of a dump, and checks that their numbers are in ascending order.
func operations(t *testing.T, dump []byte) string {
	t.Helper()
	if len(dump) == 0 {
		return ""
	}
	var entries [][2]any
	if err := json.Unmarshal(dump, &entries); err != nil {
		t.Fatalf("%v: %s", err, dump)
	}
	number := func(e [2]any) float64 { return e[0].([]any)[1].(float64) }
	if !slices.IsSortedFunc(entries, func(a, b [2]any) int { return cmp.Compare(number(a), number(b)) }) {
		t.Errorf("the dump is not in order: %s", dump)
	}
	var all strings.Builder
	for _, e := range entries {
		all.WriteString(e[1].(string))
	}
	return all.String()
}
