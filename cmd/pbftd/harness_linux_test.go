//go:build !quick

package main

import (
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// The tests in this directory cover what only a real process can show: what survives its end, and how many files and
// how much memory its callers can make it use. All other limits are tested in the packages that enforce them.

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// programsDir holds the programs that all tests share, because linking them takes longer than most tests do.
var programsDir string

func TestMain(m *testing.M) {
	programsDir = must(os.MkdirTemp("", "pbft-programs-"))
	m.Run()
	must(0, os.RemoveAll(programsDir))
}

var buildOnce = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", programsDir, "../...").CombinedOutput()
})

// build compiles pbft and pbftd, and returns their directory.
func build(t *testing.T) string {
	if out, err := buildOnce(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return programsDir
}

// A lab is a cluster of one replica that runs the etcd application. The key "bob" has rights, and "eve" has none.
type lab struct {
	*testing.T
	programs, dir string
	files         int // files is the number of files that each process may open, or 0 for the system's limit.
	keys          map[string]tls.Certificate
	dialled       int

	public, peer, pprof port
}

// A port is an address of one of the lab's processes.
type port struct {
	pid  int
	addr string
	key  string // key names the key that callers show. It is empty if they do not use TLS.
}

func (p port) as(key string) port { return port{p.pid, p.addr, key} }

func newLab(t *testing.T, programs string, files int) *lab {
	l := &lab{T: t, programs: programs, dir: t.TempDir(), files: files, keys: map[string]tls.Certificate{}}
	public, pprof := testport.ReservePair(t, 100), testport.Addr(testport.Reserve(t))
	if out, err := l.command("pbftd init . --app etcd --hosts " + testport.Addr(public)).CombinedOutput(); err != nil {
		t.Fatalf("pbftd init: %v\n%s", err, out)
	}
	l.public = l.start("pbftd -i 0 --pprof "+pprof, testport.Addr(public))
	l.peer, l.pprof = port{pid: l.public.pid, addr: testport.Addr(public + 100)}, port{pid: l.public.pid, addr: pprof}
	for _, name := range []string{"bob", "eve"} {
		key := must(keys.MakeClient(filepath.Join(l.dir, name+".pem"), name))
		l.keys[name] = must(keys.ClientCertificate(key, name))
	}
	l.grant(600)
	return l
}

func (l *lab) command(line string) *exec.Cmd {
	line = "exec " + line
	if l.files > 0 {
		line = fmt.Sprintf("ulimit -n %d && %s", l.files, line)
	}
	cmd := exec.Command("/bin/sh", "-c", line)
	cmd.Dir, cmd.Env = l.dir, []string{"PATH=" + l.programs, "HOME=" + l.dir, "GOMEMLIMIT=256MiB", "GOMAXPROCS=2"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// grant gives bob a number of client ids, which needs a working replica. The command has a timeout of its own, so it
// may take several attempts on a slow machine.
func (l *lab) grant(ids int) {
	l.Helper()
	key := crypto.FormatPublicKey(keys.Public(l.keys["bob"].PrivateKey.(ed25519.PrivateKey)))
	testport.Until(l, "the replica executes a grant", func() bool {
		out, err := l.command(fmt.Sprint("pbft grant bob ", key, " --ids ", ids)).CombinedOutput()
		if err != nil {
			l.Logf("pbft grant: %v: %s", err, out)
		}
		return err == nil
	})
}

// start starts a server that runs until the test ends.
func (l *lab) start(line, addr string) port {
	cmd, log := l.command(line), new(strings.Builder)
	cmd.Stdout, cmd.Stderr = log, log
	must(0, cmd.Start())
	l.Cleanup(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait()
		if strings.Contains(log.String(), syscall.EMFILE.Error()) {
			l.Errorf("%s has run out of files", line)
		}
		if l.Failed() {
			l.Logf("%s:\n%s", line, log)
		}
	})
	return port{pid: cmd.Process.Pid, addr: addr}
}

// serve starts a command of pbft whose last flag takes an address. The command has bob's key.
func (l *lab) serve(command string) port {
	addr := testport.Addr(testport.Reserve(l))
	return l.start("pbft --key bob.pem "+command+" "+addr, addr)
}

// dial waits until the port accepts a connection, and keeps that open until the test ends. It calls from changing
// addresses, so that the limit on the handshakes of one address does not slow the test down.
func (l *lab) dial(p port) (c net.Conn) {
	l.Helper()
	testport.Until(l, p.addr+" accepts a connection", func() bool {
		l.dialled++
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+l.dialled%250))}}
		raw, err := d.Dial("tcp", p.addr)
		if err != nil {
			return false
		}
		l.Cleanup(func() { raw.Close() })
		must(0, raw.SetDeadline(time.Now().Add(testport.Patience)))
		c = raw
		if p.key == "" {
			return true
		}
		config := keys.Config(func(crypto.PublicKey) error { return nil })
		config.Certificates = []tls.Certificate{l.keys[p.key]}
		secure := tls.Client(raw, config)
		c = secure
		return secure.Handshake() == nil
	})
	return c
}

// send sends text on a new connection.
func (l *lab) send(p port, text string) net.Conn {
	c := l.dial(p)
	_, _ = io.WriteString(c, text) // The server may refuse the request before it has read all of it.
	return c
}

// statusOf returns the status code of the HTTP response on c, or 0 if c is closed without one.
func statusOf(c net.Conn) (code int) {
	_, _ = fmt.Fscanf(c, "HTTP/1.1 %d", &code)
	return code
}
