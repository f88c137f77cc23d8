//go:build !quick

package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/replica"
)

const sample = "testdata/pbft.yaml"

// fake is a replica without sockets.
type fake struct {
	started func()
	run     func(ctx context.Context) error
}

func (f fake) Run(ctx context.Context) error {
	f.started()
	return f.run(ctx)
}

func untilEnd(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// output is a buffer that, like a file, is safe for concurrent writes.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write implements io.Writer.
func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(b)
}

// String returns everything written so far.
func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// Len returns the number of bytes written so far.
func (o *output) Len() int { return len(o.String()) }

// testbed is a program with fake replicas that sends itself signals once all of them are running. The program waits
// only a second for its log to be written, so tests that read the log run on a fake clock.
type testbed struct {
	program
	stdout, stderr output
	options        []replica.Options
}

// newTestbed returns a testbed that receives the given signals once expect replicas are running.
func newTestbed(expect int, run func(ctx context.Context) error, signals ...os.Signal) *testbed {
	ch := make(chan os.Signal, 2)
	var running atomic.Int64
	started := func() {
		if running.Add(1) == int64(expect) {
			for _, s := range signals {
				ch <- s
			}
		}
	}
	b := &testbed{}
	b.program = program{
		names: cli.Names{Short: "server", Self: "go run ./server", Other: "go run ./client"},
		title: programName, apps: apps.Builtin,
		stdout: &b.stdout, stderr: &b.stderr, signals: func() <-chan os.Signal { return ch },
		exit: func(code int) { panic("exit " + strconv.Itoa(code)) },
		start: func(o replica.Options) (runner, error) {
			b.options = append(b.options, o)
			return fake{started, run}, nil
		},
	}
	return b
}

func TestOldFlagsAreRewrittenBeforeParsing(t *testing.T) {
	for _, tt := range []struct{ args, want []string }{
		{nil, []string{}},
		{[]string{"-i", "0"}, []string{"-i", "0"}},
		{[]string{"-i", "0", "-lf", "False"}, []string{"-i", "0", "--log_to_file", "False"}},
		{[]string{"-lf=True", "-i0"}, []string{"--log_to_file=True", "-i0"}},
		{[]string{"-lf", ""}, []string{"--log_to_file", ""}},
		{[]string{"-lf="}, []string{"--log_to_file="}},
		{[]string{"--", "-lf"}, []string{"--", "-lf"}},
		{[]string{"config", "-lf.yaml"}, []string{"config", "-lf.yaml"}},
	} {
		if got := cli.ReplaceFlags(tt.args, oldFlags); !slices.Equal(got, tt.want) {
			t.Errorf("%q becomes %q, want %q", tt.args, got, tt.want)
		}
	}
}

func TestLogToFileMeansWhatItSays(t *testing.T) {
	path, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		args []string
		file bool
	}{
		{nil, false},
		{[]string{"-lf", "False"}, false},
		{[]string{"-lf", "false"}, false},
		{[]string{"-lf", "0"}, false},
		{[]string{"-lf", ""}, false},
		{[]string{"-lf", "True"}, true},
		{[]string{"-lf=1"}, true},
		{[]string{"--log_to_file", "True"}, true},
		{[]string{"--log_to_file=False"}, false},
		{[]string{"--log-to-file=yes"}, true},
	} {
		t.Run(strings.Join(tt.args, " "), func(t *testing.T) {
			t.Chdir(t.TempDir())
			testport.Bubble(t, func(t *testing.T) {
				b := newTestbed(1, untilEnd, syscall.SIGTERM)
				args := append([]string{"-i", "2", "-c", path + "/" + sample}, tt.args...)
				if code := b.main(args); code != exitOK {
					t.Fatalf("exit code %d: %s", code, &b.stderr)
				}
				text, err := os.ReadFile("log_2")
				if (err == nil) != tt.file {
					t.Errorf("log_2: %v, want a file: %t", err, tt.file)
				}
				if tt.file && (!strings.Contains(string(text), "replica=2") || b.stderr.Len() > 0) {
					t.Errorf("log_2 is %q and stderr is %q, want the log in the file only", text, &b.stderr)
				}
				if debug := b.options[0].Logger.Enabled(t.Context(), -4); debug != tt.file {
					t.Errorf("debug logging is %t, want it only when logging to a file", debug)
				}
			})
		})
	}
}

func TestOneReplicaRunsUntilASignal(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM} {
			b := newTestbed(1, untilEnd, s)
			if code := b.main([]string{"--index", "3", "--config", sample}); code != exitOK {
				t.Fatalf("%v: exit code %d: %s", s, code, &b.stderr)
			}
			if len(b.options) != 1 || b.options[0].Index != 3 || b.options[0].Config.CheckpointInterval != 10 ||
				b.options[0].Version == "" {
				t.Errorf("got the options %+v, want replica 3 with the sample configuration and a version", b.options)
			}
			if b.stdout.Len() > 0 || !strings.Contains(b.stderr.String(), "development keys") ||
				!strings.Contains(b.stderr.String(), "pipeline was lowered") {
				t.Errorf("stdout is %q and stderr is %q, want only the two notes about the configuration, on stderr",
					&b.stdout, &b.stderr)
			}
		}
	})
}

func TestAllRunsEveryReplicaAndSaysWhatToType(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		b := newTestbed(4, untilEnd, syscall.SIGINT)
		start := b.start
		b.start = func(o replica.Options) (runner, error) {
			o.Logger.Info("hello", "index", o.Index)
			return start(o)
		}
		if code := b.main([]string{"--all", "-c", sample, "--log-format", "json"}); code != exitOK {
			t.Fatalf("exit code %d: %s", code, &b.stderr)
		}
		for i, o := range b.options {
			if o.Index != i {
				t.Errorf("replica %d has index %d", i, o.Index)
			}
			if want := fmt.Sprintf(`"replica":%d,"index":%d}`, i, i); !strings.Contains(b.stderr.String(), want) {
				t.Errorf("the log lacks %s: %s", want, &b.stderr)
			}
		}
		for _, want := range []string{
			`curl --data '{"data":"hello"}' http://localhost:30000/request`,
			"grpcurl -plaintext -d '{",
			"}' localhost:30000 pbft.v1.ClientService/Submit",
			"go run ./client -c testdata/pbft.yaml -id 0 -nm 5",
			"Press Ctrl-C to stop.",
		} {
			if !strings.Contains(b.stdout.String(), want) {
				t.Errorf("stdout lacks %q:\n%s", want, &b.stdout)
			}
		}
	})
}

// Process managers often send the same signal twice in quick succession, which must not cut the handover short.
func TestASecondSignalEndsTheProcessOnceTheViewIsHandedOver(t *testing.T) {
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT} {
		testport.Bubble(t, func(t *testing.T) {
			release := make(chan struct{})
			b := newTestbed(1, func(context.Context) error { <-release; return nil }, s, s)
			var code int
			began := time.Now()
			b.exit = func(c int) { code = c; close(release) }
			b.main([]string{"-i", "0", "-c", sample})
			if took := time.Since(began); code != exitInterrupted || took != handOverTime {
				t.Errorf("%v: got exit code %d after %s, want 130 after handOverTime", s, code, took)
			}
		})
	}
}

func TestASecondSignalIsHarmlessIfTheReplicaStopsInTime(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		b := newTestbed(1, untilEnd, syscall.SIGTERM, syscall.SIGTERM)
		if code := b.main([]string{"-i", "0", "-c", sample}); code != exitOK {
			t.Errorf("got exit code %d, want 0", code)
		}
	})
}

func TestASignalEndsAReplicaThatStillReadsItsDisk(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		ch, ended := make(chan os.Signal, 1), make(chan int, 1)
		b := newTestbed(1, untilEnd)
		b.signals = func() <-chan os.Signal { return ch }
		b.exit = func(code int) { ended <- code }
		b.start = func(replica.Options) (runner, error) {
			ch <- syscall.SIGTERM
			return nil, fmt.Errorf("exit code %d", <-ended)
		}
		b.main([]string{"-i", "0", "-c", sample})
		if s := b.stderr.String(); !strings.Contains(s, "server: exit code 0\n") ||
			!strings.Contains(s, "signal=terminated") {
			t.Errorf("stderr is %q, want the signal and exit code 0", s)
		}
	})
}

func TestOneHaltedReplicaDoesNotStopTheOthers(t *testing.T) {
	var once sync.Once
	b := newTestbed(4, func(ctx context.Context) (err error) {
		once.Do(func() { err = errors.New("agreement violated") })
		if err != nil {
			return err
		}
		return untilEnd(ctx)
	}, syscall.SIGTERM)
	if code := b.main([]string{"--all", "-c", sample}); code != exitFailed {
		t.Errorf("got exit code %d, want 1", code)
	}
	if !strings.Contains(b.stderr.String(), "server: agreement violated\n") {
		t.Errorf("stderr is %q, want the halted replica's error", &b.stderr)
	}
}

func TestProcessEndsWhenEveryReplicaHalted(t *testing.T) {
	b := newTestbed(1, func(context.Context) error { return errors.New("halted") })
	if code := b.main([]string{"-i", "0", "-c", sample}); code != exitFailed {
		t.Errorf("got exit code %d, want 1", code)
	}
}

func TestPortInUseIsNamed(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	port := ln.Addr().(*net.TCPAddr).Port
	file := write(t, "nodes: [{host: 127.0.0.1, port: "+strconv.Itoa(port)+", peer_port: "+strconv.Itoa(port^1)+"}]")
	b := newTestbed(1, untilEnd)
	b.start = func(o replica.Options) (runner, error) { return replica.New(o) }
	if code := b.main([]string{"-i", "0", "-c", file}); code != exitFailed {
		t.Errorf("got exit code %d, want 1", code)
	}
	if !strings.Contains(b.stderr.String(), ln.Addr().String()) {
		t.Errorf("stderr lacks %s: %q", ln.Addr(), &b.stderr)
	}
	b = newTestbed(1, untilEnd)
	if code := b.main([]string{"-i", "0", "-c", sample, "--pprof", ln.Addr().String()}); code != exitFailed {
		t.Errorf("got exit code %d with the --pprof port in use, want 1", code)
	}
}

func TestWrongUseIsRefusedWithCode2(t *testing.T) {
	far := write(t, "nodes: [{host: 10.1.2.3, port: 30000}]")
	kvv := write(t, "nodes: [{host: localhost, port: 30000}]\nstate_machine: kvv\n")
	bad := write(t, "nodes: [{host: localhost, port: 30000}]\nloss%: 101\nlos: 1\n")
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"-c", sample}, "server: specify which replica to run with -i INDEX"},
		{[]string{"-i", "4", "-c", sample}, "server: index 4 is out of range: testdata/pbft.yaml has nodes 0 to 3"},
		{[]string{"-i", "5", "-c", sample}, "pbft member list --file"},
		{[]string{"-i", "-1", "-c", sample}, "server: index -1 is out of range"},
		{[]string{"-i", "one", "-c", sample}, `"one"`},
		{[]string{"-i", "0", "--all", "-c", sample}, "server: --index and --all cannot be used together"},
		{[]string{"-i", "0", "-c", sample, "more"}, `server: unexpected argument "more"`},
		{[]string{"-x"}, "server: unknown shorthand flag: 'x'"},
		{[]string{"-i", "0", "-c", sample, "-lf"}, "server: flag needs an argument: --log_to_file"},
		{[]string{"-i", "0", "-c", sample, "-lf", "maybe"},
			`"maybe" for "--log_to_file" flag: the value must be True or False`},
		{[]string{"-i", "0", "-c", sample, "--log-level", "loud"},
			`server: --log-level must be debug, info, warn or error, got "loud"`},
		{[]string{"-i", "0", "-c", sample, "--log-format", "xml"},
			`server: --log-format must be text or json, got "xml"`},
		{[]string{"-i", "0", "-c", sample, "--gomaxprocs", "-1"}, "server: --gomaxprocs must be at least 1, got -1"},
		{[]string{"-i", "0", "-c", sample, "--pprof", "a:b:c"}, `server: --pprof must be PORT or HOST:PORT, got "a:b:c"`},
		{[]string{"-i", "0", "-c", "absent.yaml"}, "server: cannot read the configuration: open absent.yaml: no such file"},
		{[]string{"-i", "0", "-c", kvv}, `cluster.yaml: state_machine is "kvv", but this server runs only `},
		{[]string{"config", write(t, "nodes: [{host: localhost, port: 30000}]\ndata_dir: $HOME/x\n")},
			`cluster.yaml: cannot use "$HOME/x" as data_dir: variables are not expanded`},
		{[]string{"-i", "0", "-c", far}, `nodes[0].host must be a loopback address`},
		{[]string{"-i", "0", "-c", bad},
			"server: " + bad + ":2: loss% must be a number between 0 and 100, got 101\nserver: " + bad +
				`:3: unknown key "los"`},
		{[]string{"config", bad}, "server: " + bad + ":2: loss% must be a number between 0 and 100, got 101"},
		{[]string{"config", "absent.yaml"}, "server: cannot read the configuration: open absent.yaml: no such file"},
		{[]string{"config", "a", "b"}, "server: config takes one file, but got 2"},
	} {
		b := newTestbed(1, untilEnd)
		if code := b.main(tt.args); code != exitUsage {
			t.Errorf("%q: got exit code %d, want 2", tt.args, code)
		}
		if !strings.Contains(b.stderr.String(), tt.want) || len(b.options) > 0 {
			t.Errorf("%q: started %d replicas and printed\n%s\nwant none started, and\n%s",
				tt.args, len(b.options), &b.stderr, tt.want)
		}
	}
}

func TestWithoutAFileAllReplicasRunAndSayWhereEverythingIs(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	b := newTestbed(1, untilEnd)
	if code := b.main([]string{"-i", "0"}); code != exitUsage ||
		!strings.Contains(b.stderr.String(), "start with --all, which creates one") {
		t.Errorf("one replica without a file gave exit code %d, want 2 and advice to use --all: %s", code, &b.stderr)
	}
	for _, first := range []bool{true, false} {
		b := newTestbed(4, untilEnd, syscall.SIGTERM)
		if code := b.main([]string{"--all"}); code != exitOK {
			t.Fatalf("exit code %d: %s", code, &b.stderr)
		}
		if says := strings.Contains(b.stdout.String(),
			"Created "+dir+"/pbft.yaml, which describes a cluster on this machine.\n"); says != first {
			t.Errorf("first start is %t, but reporting a new file is %t; want them equal", first, says)
		}
		if !strings.Contains(b.stdout.String(), "The data is kept in "+dir+"/data.") {
			t.Errorf("the output does not say where the data is kept:\n%s", &b.stdout)
		}
	}
	if err := os.WriteFile("pbft.yaml", []byte("nodes: [{host: localhost, port: 1}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	b = newTestbed(1, untilEnd, syscall.SIGTERM)
	if code := b.main([]string{"--all"}); code != exitOK || len(b.options) != 1 {
		t.Errorf("with the user's own file, got exit code %d and %d replicas, want 0 and 1", code, len(b.options))
	}
}

func TestInsecureAllowsOtherAddresses(t *testing.T) {
	file := write(t, "nodes: [{host: 10.1.2.3, port: 30000}]")
	b := newTestbed(1, untilEnd, syscall.SIGTERM)
	if code := b.main([]string{"-i", "0", "-c", file, "--insecure"}); code != exitOK {
		t.Errorf("exit code %d: %s", code, &b.stderr)
	}
}

func TestConfigPrintsWhatTakesEffect(t *testing.T) {
	b := newTestbed(1, untilEnd)
	if code := b.main([]string{"config", sample}); code != exitOK {
		t.Fatalf("exit code %d: %s", code, &b.stderr)
	}
	cfg, err := config.Load(sample)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"# note: pipeline was lowered from 32 to 30",
		"# replicas: 4, of which 1 may be faulty\n",
		"# config_digest: " + cfg.Digest().Hex() + "\n",
		"\nckpt_interval: 10 ",
		"\nmax_batch_bytes: 1 MiB ",
	} {
		if !strings.Contains(b.stdout.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &b.stdout)
		}
	}
	printed, err := config.Parse("printed", []byte(b.stdout.String()))
	if err != nil {
		t.Fatal(err)
	}
	if printed.ClusterID != cfg.ClusterID || printed.Digest() != cfg.Digest() {
		t.Error("the printed configuration differs from the original")
	}
}

func TestConfigSaysWhenAnAddressWouldBeRefused(t *testing.T) {
	b := newTestbed(1, untilEnd)
	if code := b.main([]string{"config", write(t, "nodes: [{host: example.com, port: 1}]")}); code != exitOK {
		t.Fatalf("exit code %d: %s", code, &b.stderr)
	}
	if !strings.Contains(b.stdout.String(), `# refused without --insecure: nodes[0].host must be a loopback address`) {
		t.Errorf("the output lacks the note about --insecure:\n%s", &b.stdout)
	}
}

func TestVersionAndHelpAreOnStdout(t *testing.T) {
	for args, want := range map[string]string{
		"--version": "pbft server", "--help": "Main commands:", "help all": "130  a second signal",
		"dump --help": `that "go run ./client dump" uses`,
	} {
		b := newTestbed(1, untilEnd)
		if code := b.main(strings.Fields(args)); code != exitOK || !strings.Contains(b.stdout.String(), want) {
			t.Errorf("%s: got exit code %d and stdout %q, want 0 and the version or help text", args, code, &b.stdout)
		}
	}
}

// Unit files and scripts depend on the flags of the first release.
func TestTheFirstReleasesFlagsStay(t *testing.T) {
	b := newTestbed(1, untilEnd)
	b.main([]string{"--help"})
	has := strings.FieldsFunc(b.stdout.String(), func(r rune) bool { return strings.ContainsRune(" ,\n()[]", r) })
	for _, flag := range strings.Fields("--all --config -c --gomaxprocs --index -i --insecure --log-format --log-level " +
		"--log_to_file -lf --pprof --version -v --help -h config check dump") {
		if !slices.Contains(has, flag) {
			t.Errorf("the server no longer has %s", flag)
		}
	}
}

// write writes text to a temporary configuration file and returns its name.
func write(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
