//go:build !quick

package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
)

const sample = "testdata/pbft.yaml"

// testbed is a program without a terminal.
type testbed struct {
	program
	stdout, stderr bytes.Buffer
}

func newTestbed(stdin string) *testbed {
	b := &testbed{}
	b.program = program{
		names: cli.Names{Short: "client", Self: "client", Other: "server"},
		stdin: strings.NewReader(stdin), stdout: &b.stdout, stderr: &b.stderr, listen: net.Listen,
	}
	return b
}

// want runs a command line and checks its exit code.
func (b *testbed) want(t *testing.T, code int, args ...string) {
	t.Helper()
	if got := b.main(args); got != code {
		t.Fatalf("%q: exit code %d, want %d\nstdout: %s\nstderr: %s", args, got, code, &b.stdout, &b.stderr)
	}
}

func TestOldFlagsAreRewrittenBeforeParsing(t *testing.T) {
	for _, tt := range []struct{ args, want []string }{
		{nil, []string{}},
		{[]string{"-id", "0", "-nm", "5"}, []string{"--client_id", "0", "--num_messages", "5"}},
		{[]string{"-id=0", "-nm=5", "-c", "x"}, []string{"--client_id=0", "--num_messages=5", "-c", "x"}},
		{[]string{"submit", "--", "-id"}, []string{"submit", "--", "-id"}},
		{[]string{"submit", "-idle"}, []string{"submit", "-idle"}},
	} {
		if got := cli.ReplaceFlags(tt.args, oldFlags); !slices.Equal(got, tt.want) {
			t.Errorf("%q becomes %q, want %q", tt.args, got, tt.want)
		}
	}
}

func TestAdvisedCommandLinesCanBeTypedAsTheyStand(t *testing.T) {
	for _, tt := range []struct {
		given options
		want  string
	}{
		{options{config: defaultConfig}, "client outcome 'till 7' 3"},
		{options{config: "my file.yaml", configGiven: true}, "client -c 'my file.yaml' outcome 'till 7' 3"},
		{options{config: defaultConfig, replicas: []string{"a:1", "b:1"}}, "client --replicas a:1,b:1 outcome 'till 7' 3"},
	} {
		b := newTestbed("")
		b.options = tt.given
		if got := b.line("outcome", "till 7", uint64(3)); got != tt.want {
			t.Errorf("got the command line %s, want %s", got, tt.want)
		}
	}
}

func TestWrongCommandLinesSayWhatIsAllowed(t *testing.T) {
	text, err := os.ReadFile(sample)
	if err != nil {
		t.Fatal(err)
	}
	lonely := filepath.Join(t.TempDir(), "lonely.yaml")
	if err := os.WriteFile(lonely, []byte("nodes: [{host: localhost, port: 1}]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), "clients:") {
		t.Fatal("the sample has no clients")
	}
	four := "a:1,b:1,c:1,d:1"
	for _, tt := range []struct {
		args string
		want string
	}{
		{"", "specify a command, or -id ID"},
		{"-c " + sample, "specify a command, or -id ID"},
		{"frobnicate", `unknown command "frobnicate"`},
		{"-id 2 -c " + sample, "client index 2 is out of range: testdata/pbft.yaml has clients 0 to 1"},
		{"-id -1 -c " + sample, "client index -1 is out of range"},
		{"-id 0 -c " + lonely, "client index 0 is out of range: " + lonely + " has no clients"},
		{"-id x", `invalid argument "x" for "--client_id"`},
		{"-id 0 -nm -5 -c " + sample, "-nm must not be negative, got -5"},
		{"-id 0 -c missing.yaml", "missing.yaml"},
		{"-id 0 --frob", "unknown flag: --frob"},
		{"submit a b", "submit takes one operation, quoted if it has spaces, but got 2 arguments"},
		{"submit --timeout 0 x", "--timeout must be positive, got 0s"},
		{"submit --number 9007199254740992 x", "--number must be between 0 and 9007199254740991, got 9007199254740992"},
		{"submit --client " + strings.Repeat("x", 65) + " x", "--client: the client id is 65 bytes long"},
		{"submit --replicas a:1,b:1,c:1 x", "either 1 address or between 4 and 64, got 3"},
		{"submit --replicas a:1,b:1,c:1,d x", `address 3 must be HOST:PORT with a port between 1 and 65535, got "d"`},
		{"submit --replicas a:1,b:1,c:1,d:70000 x", `between 1 and 65535, got "d:70000"`},
		{"submit --replicas a:1,b:1,c:1,a:1 x", "--replicas: a:1 is listed for both replica 0 and replica 3"},
		{"submit --replicas " + four + " -c " + lonely + " x", "lists 4 addresses, but " + lonely + " has 1 nodes"},
		{"put neg -1", `if this is an argument, put "--" before it`},
		{"get a b", "get takes a key, but got 2 arguments"},
		{"outcome a", "outcome takes a client id and a number, but got 1 argument"},
		{"outcome a -c " + sample + " x", `must be between 0 and 9007199254740991, got "x"`},
		{"status now", "status takes no arguments, but got 1 argument"},
		{"dump -c " + sample + " --replica 4", "--replica is 4, but must be between 0 and 3"},
		{"bench --workload put", `--workload must be log, kv-put, kv-get, kv-mixed, 0/0, 4/0 or 0/4, got "put"`},
		{"bench --outstanding 10 --clients 11", "--clients must be between 1 and 10"},
		{"bench --clients 2 --connections 3", "--connections must be between 1 and 2"},
		{"bench --workload kv-put --size 10", "--size must be between 25 and"},
		{"bench --rate -1", "--rate must be between 0 and"},
		{"bench --rate NaN", "--rate must be between 0 and"},
		{"bench --duration 0s", "--duration must be positive, got 0s"},
		{"bench --json " + filepath.Join(lonely, "x") + " -c " + sample, "--json: open"},
	} {
		t.Run(tt.args, func(t *testing.T) {
			b := newTestbed("")
			b.want(t, exitUsage, strings.Fields(tt.args)...)
			if !strings.Contains(b.stderr.String(), tt.want) || b.stdout.Len() > 0 {
				t.Errorf("stdout %q, stderr %q, want %q", &b.stdout, &b.stderr, tt.want)
			}
		})
	}
}

func TestHelpAndVersion(t *testing.T) {
	b := newTestbed("")
	b.want(t, exitOK, "--version")
	if !strings.HasPrefix(b.stdout.String(), "pbft client") || strings.Count(b.stdout.String(), "\n") != 1 {
		t.Errorf("--version printed %q, want one line that begins with the program's name", &b.stdout)
	}
	b.want(t, exitOK, "--help")
	for _, want := range []string{"-id", "-nm", "submit", "get", "outcome", "status", "dump", "bench", "completion"} {
		if !strings.Contains(b.stdout.String(), want) {
			t.Errorf("help lacks %q:\n%s", want, &b.stdout)
		}
	}
	b.want(t, exitOK, "help", "all")
	if !strings.Contains(b.stdout.String(), "130  SIGINT") {
		t.Errorf("the full help lacks the exit codes:\n%s", &b.stdout)
	}
}

// The flags of the first release must keep working, because scripts use them.
func TestTheFirstReleasesFlagsStay(t *testing.T) {
	for command, flags := range map[string]string{
		"":        "--client_id --num_messages -id -nm --config -c --replicas --version -v --help -h",
		"submit":  "--client --number --timeout",
		"outcome": "--timeout",
		"status":  "--json",
		"dump":    "--replica",
		"bench": "--clients --connections --duration --json --keys --outstanding --plot --rate --seed --size " +
			"--warmup --workload",
	} {
		b := newTestbed("")
		b.want(t, exitOK, append(strings.Fields(command), "--help")...)
		has := strings.FieldsFunc(b.stdout.String(), func(r rune) bool { return strings.ContainsRune(" ,\n()[]", r) })
		for _, flag := range strings.Fields(flags) {
			if !slices.Contains(has, flag) {
				t.Errorf("client %s no longer has %s", command, flag)
			}
		}
	}
}

func TestEveryErrorHasItsExitCode(t *testing.T) {
	interrupted, cancel := context.WithCancelCause(t.Context())
	cancel(signalled(syscall.SIGINT))
	for _, tt := range []struct {
		ctx  context.Context
		err  error
		want int
	}{
		{t.Context(), nil, 0},
		{t.Context(), io.ErrUnexpectedEOF, 1},
		{t.Context(), cli.Misused(io.EOF), 2},
		{t.Context(), cli.BadConfig(io.EOF), 2},
		{t.Context(), fmt.Errorf("x: %w", &pbftclient.RefusedError{}), 3},
		{t.Context(), fmt.Errorf("x: %w", pbftclient.ErrOutcomeUnknown), 4},
		{t.Context(), fmt.Errorf("x: %w", pbftclient.ErrExpired), 5},
		{t.Context(), fmt.Errorf("x: %w", pbftclient.ErrNumberReused), 6},
		{t.Context(), coded{io.EOF, exitNotExecuted}, 7},
		{interrupted, pbftclient.ErrOutcomeUnknown, 130},
		{interrupted, nil, 0},
	} {
		if got := exitCode(tt.ctx, tt.err); got != tt.want {
			t.Errorf("%v: exit code %d, want %d", tt.err, got, tt.want)
		}
	}
	if !errors.Is(cli.Misused(io.EOF), io.EOF) {
		t.Error("the error does not wrap its cause")
	}
}

// endless is a standard input that blocks until the test closes it.
type endless struct{ closed chan struct{} }

func (e endless) Read([]byte) (int, error) {
	<-e.closed
	return 0, io.EOF
}

func TestSubmitStopsWhileItWaitsForInput(t *testing.T) {
	e := endless{make(chan struct{})}
	defer close(e.closed)
	signals := make(chan os.Signal, 1)
	signals <- syscall.SIGINT
	b := newTestbed("")
	b.stdin, b.signals = e, signals
	b.want(t, 130, "submit", "-c", sample)
}
