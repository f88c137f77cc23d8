//go:build !quick

package command

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica"
)

// withFloor is a time at which a rollback sets a floor above 0.
var withFloor = time.Date(2027, time.January, 1, 0, 0, 0, 0, time.UTC)

// A past is a cluster with a key for alice, and the data of an earlier moment to which it can return.
type past struct {
	*running
	alice  string // alice is the flag for her key.
	config *config.Config
	backup []byte
	copies string
}

// startPast starts a cluster, writes the key "kept", and saves that moment.
func startPast(t *testing.T, version int) *past {
	r := startSigned(t, fmt.Sprint("rules_version: ", version), "state_machine: kv", "durability: disk",
		"ckpt_interval: 4")
	p := &past{running: r, alice: r.keyWith(t, "alice", "submit,read"), config: r.Config, copies: t.TempDir()}
	r.want(t, exitOK, p.alice, "put", "kept", "1")
	_, p.backup, _ = r.saved(t)

	time.Sleep(time.Second) // The replicas must seal the same state.
	r.Stop()
	for i := range r.Keys {
		if err := os.CopyFS(filepath.Join(p.copies, fmt.Sprint(i)), os.DirFS(r.DataDir(i))); err != nil {
			t.Fatal(err)
		}
	}
	r.RestartAll()
	return p
}

// goBack continues the cluster from the saved moment, by restoring the backup or by sealing the copies.
func (p *past) goBack(t *testing.T, restore bool) {
	p.Stop()
	time.Sleep(time.Minute)

	next := *p.config
	next.Epoch++
	next.Sealed = nil
	next.DataDir = t.TempDir()
	var states []*replica.Sealed
	if restore {
		next.ClusterID = crypto.ClusterID{p.Config.ClusterID[0] + 1}
		next.FormerIDs = append([]crypto.ClusterID{p.config.ClusterID}, next.FormerIDs...)
		states = sure(replica.Restore(replica.RestoreOptions{
			Backup: bytes.NewReader(p.backup), From: p.config, Config: &next, Rollback: time.Now(),
			KeyFiles: maps.Collect(slices.All(p.Keys)),
		})).Replicas
	} else {
		for i, key := range p.Keys {
			dir := filepath.Join(p.copies, fmt.Sprint(i))
			o := replica.SealOptions{Dir: dir, Config: &next, Index: i, KeyFile: key, Rollback: time.Now()}
			states = append(states, sure(replica.Seal(o)))
		}
	}

	for _, state := range states {
		next.Sealed = append(next.Sealed, state.Vote)
	}
	p.useFile(t, &next)
	p.Config = &next
	p.RestartAll()
}

// rollbacks lists the ways to go back: whether each step is a restore.
var rollbacks = map[string][]bool{"a restore": {true}, "one backup twice": {true, true}, "a lagging copy": {false}}

func (p *past) connect(t *testing.T) *pbftclient.Client {
	o := pbftclient.FromConfig(p.Config)
	key, id, err := pbftclient.ReadKey(strings.TrimPrefix(p.alice, "--key="))
	o.Key, o.ClientID = sure(key, err), id
	client := sure(pbftclient.New(o))
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func takeFence(t *testing.T, client *pbftclient.Client, key string) int64 {
	lock := sure(pbftkv.New(client).Lock(t.Context(), key, pbftkv.LockOptions{}))
	if err := lock.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	return lock.Fence()
}

func TestFencingNumbersNeverRepeat(t *testing.T) {
	longtest.Slow(t)
	for name, steps := range rollbacks { //maporder: each by itself
		t.Run(name, func(t *testing.T) {
			testport.SimulateAt(t, withFloor, func(t *testing.T) {
				p := startPast(t, 10)
				var fences []int64
				hold := func() {
					client := p.connect(t)
					fences = append(fences, takeFence(t, client, "lock"), takeFence(t, client, "lock"))
					_ = client.Close()
				}

				hold()
				for _, restore := range steps {
					p.goBack(t, restore)
					hold()
				}
				if fences[0] != 1 || !slices.IsSorted(fences) || len(slices.Compact(slices.Clone(fences))) < len(fences) {
					t.Errorf("the holders got the fencing numbers %v", fences)
				}

				// A mirror derives the sum from the result, and a plain add ignores the floor.
				last := fmt.Sprint(fences[len(fences)-1] - 1)
				p.wants(t, exitOK, last, p.alice, "add", "--from-floor", "new", "1")
				p.wants(t, exitOK, `"value":"`+last+`"`, p.alice, "mirror", "new")
				if got := p.want(t, exitOK, p.alice, "add", "plain", "1"); got != "1\n" {
					t.Errorf("a plain add printed %q, want 1", got)
				}
			})
		})
	}
}

func TestALockCountsFromTheFloorOnceTheRulesAreRaised(t *testing.T) {
	testport.SimulateAt(t, withFloor, func(t *testing.T) {
		p := startPast(t, 9)
		p.goBack(t, true)
		p.wants(t, exitUsage, "needs rules_version 10", p.alice, "add", "--from-floor", "n", "1")

		p.Config.RulesVersion = 10 // The client's file is wrong at first.
		client := p.connect(t)
		p.Config.RulesVersion = 9
		other := p.connect(t)
		if fence := takeFence(t, other, "lock"); fence != 1 {
			t.Errorf("under version 9, the fencing number is %d, want 1", fence)
		}
		if fence := takeFence(t, client, "lock"); fence != 2 {
			t.Errorf("with a file of version 10, the fencing number is %d, want 2", fence)
		}

		p.want(t, exitOK, "member", "set", "rules_version=10")
		if fence := takeFence(t, other, "lock"); fence < 1<<32 {
			t.Errorf("after the raise, the fencing number is %d, which is below the floor", fence)
		}
	})
}

// A logLine is the part of a feed's line that a follower goes by.
type logLine struct{ Position, Next, Op string }

func lastLine(t *testing.T, out string) (line logLine) {
	lines := slices.DeleteFunc(strings.Split(out, "\n"), func(s string) bool { return !strings.HasPrefix(s, "{") })
	if len(lines) == 0 {
		return logLine{Op: "nothing"}
	}
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &line); err != nil {
		t.Fatal(err)
	}
	return line
}

// refused is what a follower returns for a position of another history.
const refused = "refused"

// A follower returns the first operation of the log from a position on, or refused.
type follower func(ctx context.Context, from string) string

// firstOverGRPC is like a follower for a request of FollowService.
func firstOverGRPC(ctx context.Context, conn *grpc.ClientConn, in *pbftv1.FollowRequest) string {
	stream := sure(pbftv1.NewFollowServiceClient(conn).Follow(ctx, in))
	for {
		switch page, err := stream.Recv(); {
		case status.Code(err) == codes.OutOfRange:
			return refused
		case err != nil:
			return err.Error()
		case len(page.GetEntries()) > 0:
			return string(page.GetEntries()[0].GetOp())
		}
	}
}

// entrances returns the ways in which a user can follow the log, and a connection to the proxy behind some of them.
func (p *past) entrances(t *testing.T) (map[string]follower, *grpc.ClientConn) {
	client, addr := p.connect(t), p.serveProxy(t, strings.TrimPrefix(p.alice, "--key="))
	plain := grpc.WithTransportCredentials(insecure.NewCredentials())
	proxy := sure(grpc.NewClient(wire.Target(addr), append(wire.DialOptions(maxMessage), plain)...))
	t.Cleanup(func() { _ = proxy.Close() })

	return map[string]follower{
		"pbft dump": func(_ context.Context, from string) string {
			b := newTestbed("")
			if b.main([]string{"dump", "-c", p.file, p.alice, "--from", from}) == exitFailed {
				wantAll(t, b.stderr.String(), "another history")
				return refused
			}
			first, _, _ := strings.Cut(b.stdout.String(), "\n")
			return lastLine(t, first).Op
		},
		"Go": func(ctx context.Context, from string) string {
			for entry, err := range client.ResumeLog(ctx, from) {
				if errors.Is(err, pbftclient.ErrOtherHistory) {
					return refused
				}
				return string(entry.Op)
			}
			return ""
		},
		"HTTP at a proxy": func(ctx context.Context, from string) string {
			target := "http://" + addr + "/v1/follow/log?from=" + url.QueryEscape(from)
			web := http.Client{Transport: testport.Transport()}
			answer := sure(web.Do(sure(http.NewRequestWithContext(ctx, http.MethodGet, target, nil))))
			defer func() { _ = answer.Body.Close() }()
			text, _ := bufio.NewReader(answer.Body).ReadString('\n')
			if strings.Contains(text, "OUT_OF_RANGE") {
				return refused
			}
			return lastLine(t, text).Op
		},
		"gRPC at a replica": func(ctx context.Context, from string) string {
			return firstOverGRPC(ctx, p.connAs(t, 1, p.Admin), &pbftv1.FollowRequest{Resume: from})
		},
		"a gRPC position at a proxy": func(ctx context.Context, from string) string {
			cursor := sure(feed.ParseCursor(from))
			next := wire.FollowResponse(&feed.Page{Next: cursor.Position, Stamp: cursor.Stamp}).GetNext()
			return firstOverGRPC(ctx, proxy, &pbftv1.FollowRequest{From: next})
		},
	}, proxy
}

// wantFirst checks what follows each position, at every entrance.
func wantFirst(t *testing.T, entrances map[string]follower, firsts map[string]string) {
	t.Helper()
	for name, first := range entrances { //maporder: each by itself
		for from, want := range firsts { //maporder: each by itself
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			if got := first(ctx, from); got != want {
				t.Errorf("%s from %s: got %q, want %q", name, from, got, want)
			}
			cancel()
		}
	}
}

// write executes n puts of a key, and returns the line of the last.
func (p *past) write(t *testing.T, key string, n int) logLine {
	for i := range n {
		p.want(t, exitOK, p.alice, "put", key, fmt.Sprint(i))
	}
	return lastLine(t, p.want(t, exitOK, "dump", "--json"))
}

func TestAFollowerCannotSkipTheEntriesAfterARollback(t *testing.T) {
	longtest.Slow(t)
	for name, steps := range rollbacks { //maporder: each by itself
		t.Run(name, func(t *testing.T) {
			testport.SimulateAt(t, withFloor, func(t *testing.T) {
				p := startPast(t, 9)
				kept := p.write(t, "kept", 0)
				firsts := map[string]string{kept.Position: "put kept 1", kept.Next: "put new 0", "1000000": refused}
				for _, restore := range steps {
					lost := p.write(t, "lost", 6)
					firsts[lost.Next] = refused
					firsts[lost.Position] = refused
					p.goBack(t, restore)
				}

				current := p.write(t, "new", 16)
				p.write(t, "last", 1)
				firsts[current.Next] = "put last 0"
				firsts[current.Position] = refused

				// Whoever is sure of a plain position can use it as the refusal says.
				advice := strings.Fields(p.want(t, exitFailed, "dump", "--from", current.Position))
				firsts[advice[len(advice)-1]] = "put new 15"

				entrances, proxy := p.entrances(t)
				wantFirst(t, entrances, firsts)

				// The streams of clients begin at plain positions. No client follows a proxy, which therefore checks them.
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				in := wire.FollowRequest(feed.Log, sure(feed.ParsePosition(current.Position)), wire.StreamBytes)
				if got := firstOverGRPC(ctx, p.connAs(t, 1, p.Admin), in); got != "put new 15" {
					t.Errorf("a client's stream at a replica begins with %q", got)
				}
				if got := firstOverGRPC(ctx, proxy, in); got != refused {
					t.Errorf("a stream at a proxy begins with %q", got)
				}
			})
		})
	}
}

func TestAnOrdinarySealLeavesPlainPositionsValid(t *testing.T) {
	testport.SimulateAt(t, withFloor, func(t *testing.T) {
		p := startPast(t, 10)
		p.beginAgain(t, false)
		current := p.write(t, "new", 6)
		entrances, _ := p.entrances(t)
		wantFirst(t, entrances, map[string]string{current.Position: "put new 5"})
	})
}

func TestAFollowerContinuesAfterAGapUntilTheNextRollback(t *testing.T) {
	testport.SimulateAt(t, withFloor, func(t *testing.T) {
		p := startPast(t, 10)
		p.goBack(t, true)
		p.write(t, "hidden", 6)
		p.config = p.Config
		_, p.backup, _ = p.saved(t, "--history=false")
		p.goBack(t, true)

		// The gap ends beyond the first rollback, where a plain position would be refused.
		gap, _, _ := strings.Cut(p.want(t, exitOK, "dump", "--json"), "\n")
		ends := []string{lastLine(t, gap).Next}
		ctx, cancel := context.WithCancel(t.Context())
		stream := sure(pbftv1.NewFollowServiceClient(p.connAs(t, 1, p.Admin)).Follow(ctx, &pbftv1.FollowRequest{}))
		ends = append(ends, sure(stream.Recv()).GetResume())
		cancel()

		p.write(t, "new", 1)
		for _, end := range ends {
			p.wants(t, exitOK, "put new 0", "dump", "--from", end)
		}

		p.goBack(t, true)
		for _, end := range ends {
			p.wants(t, exitFailed, "another history", "dump", "--from", end)
		}
	})
}

func TestAPositionThatIsDatedInAnotherHistoryIsRefused(t *testing.T) {
	longtest.Slow(t)
	testport.SimulateAt(t, withFloor, func(t *testing.T) {
		p := startPast(t, 10)
		kept := p.write(t, "kept", 0)
		p.write(t, "later", 24)
		_, later, _ := p.saved(t)

		// The cluster has had no rollback, but a drill may have.
		entrances, _ := p.entrances(t)
		wantFirst(t, entrances, map[string]string{fmt.Sprintf("%s@%032x", kept.Position, withFloor.UnixMicro()): refused})

		p.goBack(t, true)
		lost := p.write(t, "lost", 2)
		advice := strings.Fields(p.want(t, exitFailed, "dump", "--from", lost.Position))
		dated := advice[len(advice)-1]
		p.wants(t, exitOK, "put lost 1", "dump", "--from", dated)

		// The later backup has other batches with those numbers.
		p.backup = later
		p.goBack(t, true)
		entrances, _ = p.entrances(t)
		wantFirst(t, entrances, map[string]string{dated: refused, kept.Position: "put kept 1"})
		p.wants(t, exitFailed, "another history", "history", "lost", "--from", dated)
	})
}
