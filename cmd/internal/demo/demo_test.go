//go:build !quick

package demo

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/cli"
)

// The tests in docs and tools/browser run the demo itself.

func TestTheReplicasIgnoreTheSettingsOfARealOneOnThisHost(t *testing.T) {
	got := childEnvironment([]string{"PBFT_DATA_DIR=/var/lib/pbft", "HOME=/home/a", "PBFT_LISTEN=0.0.0.0"})
	if !slices.Equal(got, []string{"HOME=/home/a"}) {
		t.Errorf("the replicas get the environment %q, want only HOME", got)
	}
}

func TestBadFlagsAreRefusedBeforeAnythingStarts(t *testing.T) {
	for flag, want := range map[string]string{
		"--app=chess":            `--app must be one of [`,
		"--program=demo_test.go": "demo_test.go:5: ",
		"--rate=-1":              "--rate must be between 0 and 1000, got -1",
		"--rate=NaN":             "--rate must be between 0 and 1000, got NaN",
		"--listen=http":          "--listen must be HOST:PORT or PORT",
		"--api=0.0.0.0:8400":     "--api must be a port, or a loopback address",
		"--api=http":             "--api must be a port, or a loopback address",
	} {
		cmd := Command(cli.Names{})
		cmd.SetArgs([]string{"--api=0", flag})
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		err := cmd.Execute()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: the error is %v, want %q", flag, err, want)
		}
	}
}

func TestTheDemoPrefersSafePortsButTakesAnyFreeOnes(t *testing.T) {
	linux := portRange{32768, 60999}
	for _, c := range []struct {
		name      string
		ephemeral portRange
		free      []portRange
		want      []int
	}{
		{"safe ports below", linux, []portRange{{8000, 10001}, {30000, 30199}, linux}, []int{10000, 10001}},
		{"safe ports above", linux, []portRange{{40000, 61001}}, []int{61000, 61001}},
		{"one safe port", linux, []portRange{{12345, 12345}, {40000, 40000}}, []int{12345, 40000}},
		{"only ephemeral ports", unprivileged, []portRange{{20000, 20001}}, []int{20000, 20001}},
		{"too few ports", linux, []portRange{{1, 1024}}, nil},
	} {
		got, err := choosePorts(2, c.ephemeral, func(port int) bool {
			return slices.ContainsFunc(c.free, func(r portRange) bool { return r.has(port) })
		})
		slices.Sort(got)
		if !slices.Equal(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%s: the ports are %v and the error is %v, want %v", c.name, got, err, c.want)
		}
	}
}

func TestATakenAddressIsReplacedUnlessTheUserChoseIt(t *testing.T) {
	first, note, err := listenForAPI("0", false)
	if err != nil || note != "" {
		t.Fatalf("a free port gave the note %q and the error %v", note, err)
	}
	defer first.Close()
	taken := first.Addr().String()

	second, note, err := listenForAPI(taken, false)
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	for _, want := range []string{forCurl(taken) + " is taken", "use " + forCurl(second.Addr().String())} {
		if !strings.Contains(note, want) {
			t.Errorf("the note lacks %q: %s", want, note)
		}
	}

	if _, _, err := listenForAPI(taken, true); err == nil || !strings.Contains(err.Error(), "use --api") {
		t.Errorf("the error for a chosen address is %v, want one that names --api", err)
	}
}

func TestTheLoadLeavesTheUsersKeysAlone(t *testing.T) {
	for i := range 3 * len(cities) * len(weather) {
		op := string(operation("kv", i))
		if key := strings.Fields(op)[1]; !strings.HasPrefix(key, "weather/") {
			t.Errorf("the load sends %q, but the manual reserves only weather/ for it", op)
		}
	}
}
