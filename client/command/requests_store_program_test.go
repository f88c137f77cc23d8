//go:build !quick

package command

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// shelfProgram stores whatever it is given. Its operation move keeps one key under many/, at either end of the others.
const shelfProgram = `
def apply(op):
    verb, _, rest = op.partition(" ")
    if verb == "put":
        key, value = rest.split(" ")
        pbft.put(hex.decode(key), hex.decode(value))
    elif verb == "large":
        pbft.put(rest, "x" * 102400)
    elif verb == "fill":
        for i in range(100):
            pbft.put("many/%s/%d" % (rest, i), "")
    elif verb == "move":
        count = int(pbft.get("count", "0")) + 1
        pbft.put("count", str(count))
        pbft.delete(["many/!", "many/~"][count % 2])
        pbft.put(["many/~", "many/!"][count % 2], "")
        return str(count)
`

// startShelf starts a cluster that runs shelfProgram, and returns it with its entries.
func startShelf(t *testing.T, version int) (*running, map[string]string) {
	t.Helper()
	r := startSigned(t, "state_machine: program", fmt.Sprint("rules_version: ", version))
	r.deploy(t, shelfProgram)

	// The system entry Pa holds the active program, and Pw the wanted one.
	entries := map[string]string{
		"": "empty key", "Pw": "own", "a": "1", "a b": "ERROR no", "a/1": "", "a/2": "NOT_FOUND", "a\x00": "zero",
		"\xff\xfe": "\x80\x00", strings.Repeat("k", 1024): "long",
	}
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		r.want(t, exitOK, "submit", fmt.Sprintf("put %x %x", key, entries[key]))
	}
	for i := range 7 {
		key := fmt.Sprint("large/", i)
		r.want(t, exitOK, "submit", "large "+key)
		entries[key] = strings.Repeat("x", 102400)
	}
	return r, entries
}

// An entrance is one way to read entries.
type entrance struct {
	get  func(key string) (value []byte, found bool, err error)
	page func(prefix string, o pbftkv.PageOptions) (page []pbftkv.Entry, more bool, err error)
}

func storeEntrance(t *testing.T, s *pbftkv.Store) entrance {
	return entrance{
		get: func(key string) ([]byte, bool, error) { return s.Get(t.Context(), key) },
		page: func(prefix string, o pbftkv.PageOptions) ([]pbftkv.Entry, bool, error) {
			return s.Page(t.Context(), prefix, o)
		},
	}
}

// callEntrance returns the entrance of a function that makes the call ListEntries.
func callEntrance(call func(*pbftv1.ListEntriesRequest) (*pbftv1.ListEntriesResponse, error)) entrance {
	encode := func(text string) *string { return new(base64.StdEncoding.EncodeToString([]byte(text))) }
	decode := func(text, encoded string) string {
		return text + string(sure(base64.StdEncoding.DecodeString(encoded)))
	}
	read := func(in *pbftv1.ListEntriesRequest) (page []pbftkv.Entry, more bool, _ error) {
		out, err := call(in)
		for _, e := range out.GetEntries() {
			value := decode(e.GetValue(), e.GetValueBase64())
			page = append(page, pbftkv.Entry{Key: decode(e.GetKey(), e.GetKeyBase64()), Value: []byte(value)})
		}
		return page, out.GetMore(), err
	}

	return entrance{
		get: func(key string) ([]byte, bool, error) {
			page, _, err := read(&pbftv1.ListEntriesRequest{KeyBase64: encode(key)})
			if len(page) == 0 {
				return nil, false, err
			}
			return page[0].Value, true, err
		},
		page: func(prefix string, o pbftkv.PageOptions) ([]pbftkv.Entry, bool, error) {
			return read(&pbftv1.ListEntriesRequest{
				PrefixBase64: encode(prefix), AfterBase64: encode(o.After), Limit: uint32(o.Limit), KeysOnly: !o.Values,
			})
		},
	}
}

// getEntries returns the status code and the body of the response to a query.
func getEntries(addr, query string) (code int, body []byte) {
	answer := sure((&http.Client{Transport: testport.Transport()}).Get("http://" + addr + "/v1/entries?" + query))
	defer answer.Body.Close()
	return answer.StatusCode, sure(io.ReadAll(answer.Body))
}

// curlEntrance sends keys as text, with any bytes in percent-encoding.
func curlEntrance(addr string) entrance {
	return callEntrance(func(in *pbftv1.ListEntriesRequest) (*pbftv1.ListEntriesResponse, error) {
		query := url.Values{"limit": {fmt.Sprint(in.GetLimit())}, "keys_only": {fmt.Sprint(in.GetKeysOnly())}}
		fields := map[string]*string{"key": in.KeyBase64, "prefix": in.PrefixBase64, "after": in.AfterBase64}
		for name, encoded := range fields { //maporder: the query is sorted
			if encoded != nil {
				query.Set(name, string(sure(base64.StdEncoding.DecodeString(*encoded))))
			}
		}

		code, body := getEntries(addr, query.Encode())
		if code != http.StatusOK {
			return nil, fmt.Errorf("%d %s", code, body)
		}
		out := &pbftv1.ListEntriesResponse{}
		return out, wire.Marshaler{}.Unmarshal(body, out)
	})
}

func newStore(t *testing.T, o pbftclient.Options) *pbftkv.Store {
	client := sure(pbftclient.New(o))
	t.Cleanup(func() { client.Close() })
	return pbftkv.New(client)
}

// storeAs returns the store of a client that has been granted a key.
func (r *running) storeAs(t *testing.T, name, keyFile string) *pbftkv.Store {
	o := pbftclient.FromConfig(r.Config)
	o.Key = sure(keys.ReadKey(keyFile))
	o.ClientID = name
	return newStore(t, o)
}

// entrances grants a key with the given rights, and returns all that it can read entries through.
func (r *running) entrances(t *testing.T, name, rights string) (keyFile string, _ map[string]entrance) {
	keyFile = r.grantKey(t, name, "--rights", rights)
	proxy := r.serveProxy(t, keyFile)
	replica := pbftv1.NewClusterServiceClient(r.connAs(t, 1, sure(keys.ReadKey(keyFile))))

	return keyFile, map[string]entrance{
		"Go":   storeEntrance(t, r.storeAs(t, name, keyFile)),
		"curl": curlEntrance(proxy),
		"gRPC": callEntrance(func(in *pbftv1.ListEntriesRequest) (*pbftv1.ListEntriesResponse, error) {
			return replica.ListEntries(t.Context(), in)
		}),
	}
}

// check reads all entries, one by one and in pages.
func (e entrance) check(t *testing.T, name string, entries map[string]string) {
	t.Helper()
	sorted := slices.Sorted(maps.Keys(entries))
	for _, key := range append([]string{"Pa", "a/", "large", "\xff"}, sorted...) {
		want, exists := entries[key]
		if got, found, err := e.get(key); err != nil || found != exists || string(got) != want {
			t.Errorf("%s: a get of %.20q gave %.20q, %t, %v; want %.20q, %t", name, key, got, found, err, want, exists)
		}
	}

	for _, o := range []pbftkv.PageOptions{{}, {Values: true}, {Limit: 1}, {Limit: 3, Values: true}} {
		var listed []string
		for more := true; more && len(listed) <= len(sorted); o.After = listed[len(listed)-1] {
			var page []pbftkv.Entry
			var err error
			if page, more, err = e.page("", o); err != nil || len(page) == 0 {
				t.Fatalf("%s: the page %+v has no entries: %v", name, o, err)
			}

			for _, entry := range page {
				listed = append(listed, entry.Key)
				if want := entries[entry.Key]; string(entry.Value) != want && (o.Values || len(entry.Value) > 0) {
					t.Errorf("%s: a page has %.20q for %.20q, want %.20q", name, entry.Value, entry.Key, want)
				}
			}
		}
		if !slices.Equal(listed, sorted) {
			t.Errorf("%s: the pages %.40v have %.20q, want %.20q", name, o, listed, sorted)
		}
	}

	page, more, err := e.page("a/", pbftkv.PageOptions{After: "a", Limit: 1})
	if err != nil || !more || len(page) != 1 || page[0].Key != "a/1" {
		t.Errorf("%s: the first page of a/ is %q, %t, %v; want a/1 and more", name, page, more, err)
	}
}

func TestAProgramsEntriesCanBeReadThroughEveryEntrance(t *testing.T) {
	t.Parallel()
	for _, version := range []int{9, 10} {
		testport.Simulate(t, func(t *testing.T) {
			r, entries := startShelf(t, version)
			key, entrances := r.entrances(t, "reader", "backup")
			for _, name := range slices.Sorted(maps.Keys(entrances)) {
				entrances[name].check(t, name, entries)
			}

			for args, want := range map[string]string{ //maporder: each by itself
				"get a": "1", "get a/1": "", "get \xff\xfe": "\x80\x00", "get large/3": entries["large/3"],
				"list a/": "a/1\na/2\n", "list P --values": "Pw\town\n", "list a --after a/1 --limit 1": "a/2\n",
			} {
				if got := r.want(t, exitOK, append(strings.Fields(args), "--key", key)...); got != want {
					t.Errorf("%q printed %.40q, want %.40q", args, got, want)
				}
			}
			r.wants(t, exitAbsent, "does not exist", "get", "a/", "--key", key)
			r.wants(t, exitUsage, "the limit is 1024", "get", strings.Repeat("k", 1025), "--key", key)
		})
	}
}

func TestAProgramHidesItsEntriesFromKeysThatMayNotMirror(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, _ := startShelf(t, 10)
		const missing = "the backup right is missing"
		key, entrances := r.entrances(t, "writer", "submit,query,history,events,metrics")
		r.wants(t, exitRefused, missing, "get", "a", "--key", key)
		r.wants(t, exitRefused, missing, "list", "--key", key)

		for name, e := range entrances { //maporder: each by itself
			_, _, getting := e.get("a")
			_, _, paging := e.page("", pbftkv.PageOptions{})
			_, _, beyond := e.page("a", pbftkv.PageOptions{After: "b"})
			for _, err := range []error{getting, paging, beyond} {
				if !strings.Contains(fmt.Sprint(err), missing) {
					t.Errorf("%s: got %v, want the missing right", name, err)
				}
			}
		}
	})
}

func TestTheStoresWritesAreNotSentToAProgram(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, _ := startShelf(t, 10)
		store := r.storeAs(t, "writer", r.grantKey(t, "writer", "--rights", "submit,read"))
		before := len(r.Dump(0))

		for _, args := range [][]string{{"put", "61", "62"}, {"delete", "a"}, {"add", "a", "1"}} {
			r.wants(t, exitUsage, "send the program's own operations", args...)
		}
		_, locking := store.Lock(t.Context(), "a", pbftkv.LockOptions{})
		for _, err := range []error{store.Put(t.Context(), "61", []byte("62")), locking} {
			if !errors.Is(err, pbftclient.ErrInvalid) {
				t.Errorf("the store gave %v, want ErrInvalid", err)
			}
		}
		if executed := r.Dump(0)[before:]; len(executed) > 0 {
			t.Errorf("the program has been sent %v", executed)
		}
	})
}

func TestOnlyAProgramHasTheEmptyKey(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: program", "rules_version: 10")
		r.deploy(t, shelfProgram)
		r.want(t, exitAbsent, "get", "")
		r.want(t, exitOK, "submit", fmt.Sprintf("put  %x", "none"))
		r.wants(t, exitOK, "none", "get", "")
		r.wants(t, exitOK, "put  none", "history", "")
		openStream(t, "http://"+r.serveProxy(t, r.grantKey(t, "web", "--rights", "read"))+"/v1/history?key=", http.StatusOK)

		kv := startSigned(t, "state_machine: kv")
		kv.wants(t, exitUsage, "a key must not be empty", "get", "")
		kv.wants(t, exitUsage, "a key must not be empty", "history", "")
		proxy := "http://" + kv.serveProxy(t, kv.grantKey(t, "web", "--rights", "read"))
		openStream(t, proxy+"/v1/history?key=", http.StatusBadRequest)
	})
}

func TestAHistoryTakesItsKeyInBase64(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv")
		r.want(t, exitOK, "put", "k", "v")
		lines := sure(io.ReadAll(openStream(t, r.URL(2, "/v1/history?key_base64=aw=="), http.StatusOK)))
		wantLines(t, string(lines), "put k v, end")
		for _, query := range []string{"key=k&key_base64=aw==", "key_base64=k", "key_base64="} {
			openStream(t, r.URL(2, "/v1/history?"+query), http.StatusBadRequest)
		}
	})
}

func TestTheProofOfAGetHoldsOnlyItsOwnEntry(t *testing.T) {
	t.Parallel()
	for _, version := range []int{9, 10} {
		testport.Simulate(t, func(t *testing.T) {
			r, _ := startShelf(t, version)
			r.want(t, exitOK, "member", "set", "ckpt_interval=16") // The proof now needs a chain.
			file := filepath.Join(t.TempDir(), "proof.json")

			r.want(t, exitAbsent, "get", "large/", "--proof", file)
			if size := len(sure(os.ReadFile(file))); size > 50_000 {
				t.Errorf("the get of an absent key has downloaded %d bytes", size)
			}
			r.wants(t, exitOK, `page: the key "large/" after batch`, "verify", file)

			r.want(t, exitOK, "get", "a", "--proof", file)
			proved := r.want(t, exitOK, "verify", file)
			if !strings.Contains(proved, `"value":"1"`) || strings.Contains(proved, "a/1") {
				t.Errorf("the proof shows %s, want the entry a alone", proved)
			}
		})
	}
}

func TestReadsOfABusyProgramAreCurrentAndListsShowOneMoment(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, entries := startShelf(t, 10)
		writer := r.AdminClient()
		const filled = 1100
		for i := range filled / 100 {
			sure(writer.Submit(t.Context(), fmt.Append(nil, "fill ", i)))
		}
		sure(writer.Submit(t.Context(), []byte("move")))
		key, entrances := r.entrances(t, "reader", "backup")
		r.delayPeers(t, 5*time.Millisecond)

		var answered atomic.Int64
		var done atomic.Bool
		var moving sync.WaitGroup
		defer moving.Wait()
		defer done.Store(true)
		moving.Go(func() {
			for !done.Load() {
				result := sure(writer.Submit(t.Context(), []byte("move")))
				answered.Store(sure(strconv.ParseInt(string(result.Value), 10, 64)))
			}
		})

		for name, e := range entrances { //maporder: each by itself
			for range 5 {
				least := answered.Load()
				value, _, err := e.get("count")
				if count, _ := strconv.ParseInt(string(value), 10, 64); err != nil || count < least {
					t.Errorf("%s: a get gave %q, %v; want at least %d", name, value, err, least)
				}
			}
		}

		// Besides the entries at the start, there are the count and the key that moves.
		want := len(entries) + filled + 2
		if got := strings.Count(r.want(t, exitOK, "list", "--key", key), "\n"); got != want {
			t.Errorf("the command has listed %d keys, want %d", got, want)
		}
		listed := 0
		for _, err := range r.storeAs(t, "reader", key).Keys(t.Context(), "") {
			if listed++; err != nil {
				t.Fatal(err)
			}
		}
		if listed != want {
			t.Errorf("the store has listed %d keys, want %d", listed, want)
		}
	})
}

func TestTheRouteForEntriesServesKV(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		entries := map[string]string{"a": "1", "a/1": "", "a/2": "NOT_FOUND", "\xff\xfe": "\x80\x00"}
		open := startCluster(t, "state_machine: kv")
		keyed := startSigned(t, "state_machine: kv", "rules_version: 10")
		for key, value := range entries { //maporder: the keys differ
			open.want(t, exitOK, "submit", "put "+key+" "+value)
			keyed.want(t, exitOK, "submit", "put "+key+" "+value)
		}

		_, entrances := keyed.entrances(t, "reader", "query")
		entrances["curl"].check(t, "a proxy", entries)
		entrances["gRPC"].check(t, "a replica", entries)
		curlEntrance(open.Addr(2)).check(t, "a replica without keys", entries)

		for query, want := range map[string]string{ //maporder: each by itself
			"key=a":                            `200 {"entries":[{"key":"a","value":"1"}],"more":false,"batch":`,
			"key=b":                            `200 {"entries":[],"more":false,`,
			"prefix=a/&limit=1&keys_only=true": `200 {"entries":[{"key":"a/1"}],"more":true,`,
			"key=a&prefix=a":                   "leave out prefix",
			"key=a&key_base64=YQ==":            "leave out one",
			"after_base64=+":                   "%2B",
			"limit=1001":                       "1000",
			"key=" + strings.Repeat("k", 1025): "the limit is 1024",
		} {
			code, body := getEntries(open.Addr(2), query)
			wantAll(t, fmt.Sprintf("%d %s", code, body), want)
		}
	})
}
