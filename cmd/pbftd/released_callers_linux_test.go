//go:build !quick

package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// unpackSample unpacks one of the archives that server/replica/testdata/released/README.md describes.
func unpackSample(t *testing.T, archive string) (dir string) {
	dir = t.TempDir()
	archive = filepath.Join("../../server/replica/testdata/released", archive)
	if out, err := exec.Command("tar", "-xzf", archive, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	return dir
}

func (l *lab) read(name string) []byte { return must(os.ReadFile(filepath.Join(l.dir, name))) }

func TestWhatAReleaseHandedOutIsStillAccepted(t *testing.T) {
	longtest.Slow(t)
	programs := build(t)
	reserveStoreAddresses(t)

	recoveries := unpackSample(t, "0.7-recovery.tgz")
	for _, source := range []string{"own", "borrowed"} {
		t.Run("votes with testimonies for "+source+" data", func(t *testing.T) {
			l := &lab{T: t, programs: programs, dir: filepath.Join(recoveries, source)}
			if !bytes.Contains(l.read("3.vote"), []byte("BEGIN PBFT VOTE TESTIMONY")) {
				t.Fatal("the sample's vote has no testimony")
			}

			l.finishSeal()
			l.expectGreen()
		})
	}

	t.Run("a file of users and a token", func(t *testing.T) {
		l := &lab{T: t, programs: programs, dir: unpackSample(t, "0.7-users.tgz")}
		addr := testport.Addr(testport.Reserve(t))
		l.start("pbftd etcd . --listen-client-urls http://"+addr, addr)
		l.checkReleasedUsers(addr)
	})

	t.Run("a retry with an automatic id, and a heartbeat", func(t *testing.T) {
		l := &lab{T: t, programs: programs, dir: unpackSample(t, "0.7-kv.tgz")}
		l.start("pbftd --all", "")
		addr := testport.Addr(testport.Reserve(t))
		l.start("pbft -c current.yaml --key proxy.pem serve --allow-anonymous --listen "+addr, addr)

		l.checkReleasedRetry(addr)
		l.checkReleasedFeed(addr)
	})
}

func TestTheDatedReceiptsOfAReleaseStillProveTheirDates(t *testing.T) {
	longtest.Slow(t)
	l := &lab{T: t, programs: build(t), dir: unpackSample(t, "0.10-kv.tgz")}

	for _, writer := range []string{"command", "python", "node"} {
		for _, round := range []string{"saved", "logged"} {
			file := writer + "-" + round + ".json"
			var got, want map[string]json.RawMessage
			must(0, json.Unmarshal([]byte(l.output("pbft verify --json dated-"+file)), &got))
			must(0, json.Unmarshal(l.read("verified-"+file), &want))
			if want["executed_by"] == nil {
				t.Fatalf("the release has found no date in dated-%s", file)
			}

			// Later releases may add fields.
			for field, value := range want {
				if !bytes.Equal(got[field], value) {
					t.Errorf("dated-%s has %s = %s, but the release found %s", file, field, got[field], value)
				}
			}
		}
	}
}

// post repeats a call for as long as the server is unavailable, and returns the status and the body of its answer.
func (l *lab) post(url, token, body string) (status int, answer []byte) {
	client := http.Client{Timeout: testport.Patience}
	testport.Until(l, url+" answers", func() bool {
		request := must(http.NewRequest(http.MethodPost, url, strings.NewReader(body)))
		if token != "" {
			request.Header.Set("Authorization", token)
		}

		response, err := client.Do(request)
		if err != nil {
			return false
		}
		defer response.Body.Close()

		status = response.StatusCode
		answer = must(io.ReadAll(response.Body))
		return status < http.StatusInternalServerError
	})
	return status, answer
}

func (l *lab) checkReleasedUsers(addr string) {
	for password, accepted := range map[string]bool{"green": true, "red": false} {
		status, answer := l.post("http://"+addr+"/v3/auth/authenticate", "", `{"name":"root","password":"`+password+`"}`)
		if (status == http.StatusOK) != accepted {
			l.Errorf("logging in with the password %s gives %d %s", password, status, answer)
		}
	}

	const colour, green = "Y29sb3Vy", "Z3JlZW4="
	issued := strings.TrimSpace(string(l.read("token.txt")))
	for token, accepted := range map[string]bool{issued: true, issued + "A": false} {
		status, answer := l.post("http://"+addr+"/v3/kv/range", token, `{"key":"`+colour+`"}`)
		if bytes.Contains(answer, []byte(green)) != accepted {
			l.Errorf("reading with the token %s gives %d %s", token, status, answer)
		}
	}
}

// checkReleasedRetry repeats a compare-and-swap, whose second execution would answer MISMATCH.
func (l *lab) checkReleasedRetry(addr string) {
	var got, want struct {
		ID     [2]uint64
		Seq    uint64
		Result string
	}
	must(0, json.Unmarshal(l.read("retried.json"), &want))

	_, answer := l.post("http://"+addr+"/request", "", string(l.read("retry.json")))
	must(0, json.Unmarshal(answer, &got))
	if got != want {
		l.Errorf("the retry gets %s, but the release answered %+v", answer, want)
	}
}

// checkReleasedFeed compares a feed with the release's, up to the first heartbeat after its last entry.
func (l *lab) checkReleasedFeed(addr string) {
	client := http.Client{Timeout: testport.Patience}
	response := must(client.Get("http://" + addr + "/v1/follow/log?heartbeat_seconds=1"))
	defer response.Body.Close()

	lines := bufio.NewReader(response.Body)
	next := func() (line map[string]any) {
		must(0, json.Unmarshal(must(lines.ReadBytes('\n')), &line))
		return line
	}

	released := slices.Collect(bytes.Lines(l.read("feed.json")))
	for i, text := range released {
		var want map[string]any
		must(0, json.Unmarshal(text, &want))

		got := next()
		for got["heartbeat"] == true && i < len(released)-1 { // A slow machine sends heartbeats between the entries too.
			got = next()
		}
		if position, ok := got["next"].(string); ok { // It has gained the stamp that detects a restore.
			got["next"], _, _ = strings.Cut(position, "@")
		}
		if want["heartbeat"] == true && got["next"] != nil { // The position depends on the batches since the start.
			want["next"] = got["next"]
		}
		delete(got, "resume") // A line may gain fields.
		if !reflect.DeepEqual(got, want) {
			l.Fatalf("the feed has %v where the release had %v", got, want)
		}
	}
}
