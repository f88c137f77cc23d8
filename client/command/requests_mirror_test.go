//go:build !quick

package command

import (
	"bufio"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// summarise returns the lines of a mirror or a feed in short, and the mark or the resume of the last one.
func summarise(t *testing.T, lines string) (summary, last string) {
	t.Helper()
	var all []string
	for text := range strings.Lines(lines) {
		var l struct{ Type, Reason, Key, Value, Op, Mark, Resume string }
		if err := json.Unmarshal([]byte(text), &l); err != nil {
			t.Fatalf("line %q: %v", text, err)
		}
		all = append(all, strings.Join(strings.Fields(l.Type+" "+l.Reason+" "+l.Key+" "+l.Value+" "+l.Op), " "))
		last = l.Mark + l.Resume
	}
	return strings.Join(all, ", "), last
}

func wantLines(t *testing.T, lines, want string) (last string) {
	t.Helper()
	got, last := summarise(t, lines)
	if got != want {
		t.Errorf("got %s, want %s:\n%s", got, want, lines)
	}
	return last
}

func openStream(t *testing.T, url string, want int) *bufio.Reader {
	t.Helper()
	answer, err := (&http.Client{Transport: testport.Transport()}).Get(url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = answer.Body.Close() })
	if answer.StatusCode != want {
		t.Fatalf("%s gave %s, want %d: %s", url, answer.Status, want, sure(io.ReadAll(answer.Body)))
	}
	return bufio.NewReader(answer.Body)
}

// checkMirrors checks the command, HTTP at the given address and gRPC at replica 1, on an empty store.
func (r *running) checkMirrors(t *testing.T, addr string) {
	t.Helper()
	wantLines(t, r.want(t, exitOK, "mirror"), "reset new, synced")
	for _, key := range []string{"a/2", "b/1", "a/1"} {
		r.want(t, exitOK, "put", key, "v")
	}
	const copied = "reset new, put a/1 v, put a/2 v, synced"
	mark := wantLines(t, r.want(t, exitOK, "mirror", "a/"), copied)
	wantLines(t, r.want(t, exitOK, "mirror", "a/", "--from", mark), "synced")
	wantLines(t, r.want(t, exitOK, "mirror", "b/", "--from", mark), "reset other_prefix, put b/1 v, synced")
	r.wants(t, exitUsage, "is not a mark", "mirror", "--from", "12.0")
	r.wants(t, exitUsage, "together with --events", "dump", "--topic", "a")

	base := "http://" + addr
	wantLines(t, string(sure(io.ReadAll(openStream(t, base+"/v1/mirror?prefix=a/&once=true", http.StatusOK)))), copied)
	openStream(t, base+"/v1/mirror?from=12", http.StatusBadRequest)
	live := openStream(t, base+"/v1/mirror?prefix=a/&from="+mark, http.StatusOK)
	log := openStream(t, base+"/v1/follow/log?from=now", http.StatusOK)
	changes := openStream(t, base+"/v1/follow/changes?from=now&prefix=a/", http.StatusOK)

	r.want(t, exitOK, "submit", "put b/2 v")
	r.want(t, exitOK, "submit", "delete a/1")
	wantLines(t, sure(log.ReadString('\n')), "put b/2 v")
	wantLines(t, sure(changes.ReadString('\n')), "delete a/1")
	for line := ""; !strings.Contains(line, "delete"); {
		if line = sure(live.ReadString('\n')); !strings.Contains(line, "synced") {
			wantLines(t, line, "delete a/1")
		}
	}
	wantLines(t, r.want(t, exitOK, "mirror", "a/", "--from", mark), "delete a/1, synced")

	in := &pbftv1.MirrorRequest{Prefix: []byte("a/"), Once: true}
	stream := sure(pbftv1.NewClusterServiceClient(r.Conn(1)).Mirror(t.Context(), in))
	var items []*pbftv1.MirrorItem
	response, err := stream.Recv()
	for ; err == nil; response, err = stream.Recv() {
		items = append(items, response.GetItems()...)
	}
	if !errors.Is(err, io.EOF) || len(items) != 3 || string(items[1].GetKey()) != "a/2" || items[2].GetMark() == "" {
		t.Errorf("gRPC gave %v: %v", items, err)
	}
}

func TestAClusterWithoutKeysCanBeMirrored(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv")
		r.checkMirrors(t, r.Addr(2))
	})
}

// wantNoMirror checks that a key is refused a mirror for lack of a right, by the command and through a proxy.
func (r *running) wantNoMirror(t *testing.T, key, right string) {
	t.Helper()
	missing := "the " + right + " right is missing"
	r.wants(t, exitRefused, missing, "--key", key, "mirror")

	proxy := "http://" + r.serveProxy(t, key)
	for _, path := range []string{"/v1/mirror", "/v1/follow/changes"} {
		answer := sure((&http.Client{Transport: testport.Transport()}).Get(proxy + path))
		if body := string(sure(io.ReadAll(answer.Body))); !strings.Contains(body, missing) {
			t.Errorf("%s gave %s, want the missing right", path, body)
		}
		_ = answer.Body.Close()
	}
}

func TestWhoeverMayReadKVMayMirrorIt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 7")
		r.checkMirrors(t, r.serveProxy(t, r.grantKey(t, "copier", "--rights", "query,history")))

		for _, right := range []string{"query", "submit", "backup"} {
			key := r.grantKey(t, "with-"+right, "--rights", right)
			wantLines(t, r.want(t, exitOK, "--key", key, "mirror", "a/"), "reset new, put a/2 v, synced")
		}
		r.wantNoMirror(t, r.grantKey(t, "auditor", "--rights", "history,events,metrics"), "query")
	})
}

func TestMirroringAProgramNeedsTheRightToBackUp(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: program", "rules_version: 7")
		r.wantNoMirror(t, r.grantKey(t, "reader", "--rights", "submit,query,history,events"), "backup")
		wantLines(t, r.want(t, exitOK, "--key", r.grantKey(t, "copier", "--rights", "backup"), "mirror"), "reset new, synced")
	})
}

func TestAMarkDoesNotShowAReaderTheValuesFromBeforeItsGrant(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 7")
		r.grantKey(t, "reader", "--rights", "query")
		r.want(t, exitOK, "revoke", "reader")
		_, old := summarise(t, r.want(t, exitOK, "mirror", "a/"))
		r.want(t, exitOK, "put", "a/1", "secret")
		r.want(t, exitOK, "put", "a/1", "public")

		reader := r.grantKey(t, "reader", "--rights", "query")
		mark := wantLines(t, r.want(t, exitOK, "--key", reader, "mirror", "a/", "--from", old),
			"reset trimmed, put a/1 public, synced")
		auditor := r.grantKey(t, "auditor", "--rights", "query,history")
		wantLines(t, r.want(t, exitOK, "--key", auditor, "mirror", "a/", "--from", old),
			"put a/1 secret, put a/1 public, synced")

		// The reader's own marks stay valid, also if its grant changes in other ways.
		r.want(t, exitOK, "put", "a/2", "later")
		r.want(t, exitOK, "grant", "reader", "--update", "--rights", "submit")
		wantLines(t, r.want(t, exitOK, "--key", reader, "mirror", "a/", "--from", mark), "put a/2 later, synced")

		// A replica's own word is no way round, whether it is streamed or signed.
		key := sure(keys.ReadKey(reader))
		conn := r.connAs(t, 0, key)
		stream := sure(pbftv1.NewFollowServiceClient(conn).Follow(t.Context(), &pbftv1.FollowRequest{
			Feed: pbftv1.Feed_FEED_CHANGES,
		}))
		page := sure(stream.Recv())
		for page.GetGap() {
			page = sure(stream.Recv())
		}
		if entries := page.GetEntries(); len(entries) != 1 || string(entries[0].GetValue()) != "later" {
			t.Errorf("the reader's changes begin with %v", entries)
		}

		q := &pbftv1.ProveRequest{
			Subject: pbftv1.Subject_SUBJECT_CHANGES, Op: []byte("1.0"), Nonce: make([]byte, 16), Own: true,
		}
		answer := sure(pbftv1.NewClusterServiceClient(conn).Prove(t.Context(), q)).GetAnswer()
		if !sure(signedanswer.DecodePage(answer.GetResult(), feed.Cursor{})).Gap || answer.GetCaller() != "reader" {
			t.Errorf("got %v, want a gap that names the reader", answer)
		}
	})
}

// connAs returns a connection to replica i that shows a client's key.
func (r *running) connAs(t *testing.T, i int, key ed25519.PrivateKey) *grpc.ClientConn {
	certificate := sure(keys.Certificate(key, "127.0.0.1"))
	secured := &tls.Config{Certificates: []tls.Certificate{certificate}, InsecureSkipVerify: true}
	conn := sure(grpc.NewClient("passthrough:///"+r.Addr(i),
		grpc.WithTransportCredentials(credentials.NewTLS(secured)), grpc.WithContextDialer(testport.Dial)))
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func TestAProxyDownloadsOnlyWhatItsMirrorsWant(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const mirrors, seconds = 40, 3 // These are more than can have streams of their own.
		r := startSigned(t, "state_machine: kv", "rules_version: 7")
		proxy := "http://" + r.serveProxy(t, r.grantKey(t, "reader", "--rights", "query"))
		var streams []*bufio.Reader
		for i := range mirrors {
			stream := openStream(t, fmt.Sprintf("%s/v1/mirror?prefix=%d/", proxy, i), http.StatusOK)
			wantLines(t, sure(stream.ReadString('\n'))+sure(stream.ReadString('\n')), "reset new, synced")
			streams = append(streams, stream)
		}

		sent := func() (bytes int) {
			for _, port := range testport.ClientTraffic(t, r.Config.Nodes) {
				bytes += port.Out
			}
			return bytes
		}
		writer := r.AdminClient()
		before := sent()
		for range 10 * seconds {
			sure(writer.Submit(t.Context(), []byte("put other "+strings.Repeat("x", 20_000))))
			time.Sleep(time.Second / 10)
		}
		if got, most := sent()-before, mirrors*(seconds+1)*1000; got > most {
			t.Errorf("the replicas have sent %d bytes, want at most %d", got, most)
		}

		sure(writer.Submit(t.Context(), []byte("put 7/key value")))
		for line := ""; !strings.Contains(line, "put"); {
			if line = sure(streams[7].ReadString('\n')); !strings.Contains(line, "synced") {
				wantLines(t, line, "put 7/key value")
			}
		}
	})
}

func TestAnApplicationWithoutAnIndexCannotBeMirrored(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		r.want(t, exitOK, "submit", "x")
		r.wants(t, exitRefused, "OrderedPrefixes", "mirror")
		for _, path := range []string{"/v1/mirror", "/v1/follow/changes"} {
			answer := sure((&http.Client{Transport: testport.Transport()}).Get(r.URL(0, path)))
			if body := string(sure(io.ReadAll(answer.Body))); !strings.Contains(body, "OrderedPrefixes") {
				t.Errorf("%s gave %s, want the remedy", path, body)
			}
			_ = answer.Body.Close()
		}
	})
}

func TestAFeedDoesNotResumeAcrossARestoreThatDroppedItsBatches(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		old := startSigned(t, "state_machine: kv", "ckpt_interval: 4", "cluster_id: "+strings.Repeat("ab", 32))
		old.want(t, exitOK, "submit", "put kept 1")
		kept := wantLines(t, old.want(t, exitOK, "dump", "--json"), "put kept 1")
		file := filepath.Join(t.TempDir(), "state.pbft")
		old.want(t, exitOK, "backup", "--history", file)
		old.want(t, exitOK, "submit", "put dropped 1")
		dropped := wantLines(t, old.want(t, exitOK, "dump", "--from", kept), "put dropped 1")
		_, mark := summarise(t, old.want(t, exitOK, "mirror"))
		old.Stop()

		r := old.restore(t, sure(os.ReadFile(file)))
		r.want(t, exitOK, "submit", "put new 1")
		wantLines(t, r.want(t, exitOK, "dump", "--from", kept), "put new 1")
		wantLines(t, r.want(t, exitOK, "mirror", "--from", mark), "reset other_cluster, put kept 1, put new 1, synced")

		_, stamp, _ := strings.Cut(dropped, "@")
		for _, resume := range []string{dropped, "5000.1@" + stamp} {
			r.wants(t, exitFailed, "belongs to another history", "dump", "--from", resume)
			stream := sure(pbftv1.NewFollowServiceClient(r.Conn(0)).Follow(t.Context(), &pbftv1.FollowRequest{Resume: resume}))
			if _, err := stream.Recv(); status.Code(err) != codes.OutOfRange {
				t.Errorf("resuming at %s gave %v, want OUT_OF_RANGE", resume, err)
			}
		}
	})
}

func TestVerifyShowsTheEntriesOfAPage(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv")
		r.want(t, exitOK, "submit", "put colour red")
		time.Sleep(time.Second) // The replica that is asked is to have the batch.

		for subject, want := range map[pbftv1.Subject]string{
			pbftv1.Subject_SUBJECT_LOG:     `"op":"put colour red"`,
			pbftv1.Subject_SUBJECT_CHANGES: `"type":"put","key":"colour"`,
		} {
			q := &pbftv1.ProveRequest{Subject: subject, Op: []byte("1.0"), Nonce: make([]byte, 16)}
			proof := sure(pbftv1.NewClusterServiceClient(r.Conn(0)).Prove(t.Context(), q))
			file := filepath.Join(t.TempDir(), "page.json")
			if err := os.WriteFile(file, sure(wire.Marshaler{}.Marshal(proof)), 0o600); err != nil {
				t.Fatal(err)
			}
			r.wants(t, exitOK, want, "verify", file)
		}
	})
}
