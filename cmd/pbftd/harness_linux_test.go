package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/wire"
)

const kib, mib = 1 << 10, 1 << 20

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// A port is an address of one of the test's processes.
type port struct {
	*os.Process
	addr, log  string
	serverName string // serverName is empty if the port has no TLS.
}

// A lab is a cluster with keys, and the programs around it.
type lab struct {
	dir     string
	began   time.Time // began precedes the start of every process.
	env     []string  // env is added to the environment of new processes.
	config  *config.Config
	cluster crypto.ClusterID
	ports   map[string]port
	keys    map[string]tls.Certificate
	sources atomic.Uint32
}

func (l *lab) command(line string) *exec.Cmd {
	args := strings.Fields(line)
	cmd := exec.Command(filepath.Join(l.dir, args[0]), args[1:]...)
	cmd.Dir, cmd.Env = l.dir, append([]string{"GOMEMLIMIT=256MiB", "GOMAXPROCS=2", "HOME=" + l.dir}, l.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	cmd.Stderr = new(bytes.Buffer)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v: %s%s", cmd, err, out, cmd.Stderr)
	}
	return string(out)
}

func (l *lab) start(t *testing.T, line, addr, serverName string) port {
	cmd, log := l.command(line), must(os.CreateTemp(l.dir, "log"))
	cmd.Stdout, cmd.Stderr = log, log
	must(0, cmd.Start())
	t.Cleanup(func() { _, _, _ = cmd.Process.Kill(), cmd.Wait(), log.Close() })
	return port{cmd.Process, addr, log.Name(), serverName}
}

// newLab starts a lab. Each setting is a line for pbft.yaml.
func newLab(t *testing.T, settings ...string) *lab {
	var files syscall.Rlimit
	if must(0, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files)); files.Cur < 12000 {
		t.Skipf("this test needs 12000 open files, but the limit is %d", files.Cur)
	}
	l := &lab{dir: t.TempDir(), began: time.Now()}
	output(t, exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", l.dir, "../..."))
	more := "allow_reply_hosts: [127.0.0.2]\nckpt_interval: 16\n" +
		"misc: {network_timeout: 3600}\n" + // Webhooks that time out would drain their queues on a slow machine.
		strings.Join(settings, "\n")
	if !strings.Contains(more, "view_change_timeout:") {
		more += "\nview_change_timeout: 30"
	}
	l.startCluster(t, "etcd", more)
	for name, ids := range map[string]int{"eve": 0, "alice": 4, "bob": 100, "carol": 100, "dave": 4, "proxy": 100} {
		l.addKey(t, name, ids)
	}
	for name, command := range map[string]string{
		"etcd0": "serve --etcd ", "etcd1": "serve --etcd ", "serve": "serve --listen ", "ui": "ui --listen ",
	} {
		l.serve(t, name, "pbft", command)
	}
	return l
}

// startCluster starts four replicas of an application, with settings that are added to pbft.yaml.
func (l *lab) startCluster(t *testing.T, app, settings string) {
	l.ports, l.keys = map[string]port{}, map[string]tls.Certificate{}
	var hosts []string
	for range 4 {
		hosts = append(hosts, testport.Addr(testport.ReservePair(t, 100)))
	}
	output(t, l.command("pbftd init . --app "+app+" --hosts "+strings.Join(hosts, ",")))
	file := filepath.Join(l.dir, "pbft.yaml")
	text := must(os.ReadFile(file))
	if version := regexp.MustCompile(`rules_version: \d+`); version.MatchString(settings) {
		text = version.ReplaceAll(text, nil) // A key may appear only once.
	}
	must(0, os.WriteFile(file, append(text, settings...), 0o600))
	l.config = must(config.Load(file))
	l.cluster = l.config.ClusterID
	for i := range l.config.Nodes {
		name := fmt.Sprint("replica-", i)
		key, _, err := pbftclient.ReadKey(filepath.Join(l.dir, name+".pem"))
		l.keys[name] = must(identity.ClientCertificate(must(key, err), "replica"))
		l.startReplica(t, i)
	}
	output(t, l.command("pbft status --wait"))
}

func (l *lab) startReplica(t *testing.T, i int) {
	n, pprof := l.config.Nodes[i], testport.Addr(testport.Reserve(t))
	p := l.start(t, fmt.Sprint("pbftd -i ", i, " --pprof ", pprof), n.Addr(), "localhost")
	l.ports[fmt.Sprint("public", i)] = p
	l.ports[fmt.Sprint("peer", i)] = port{p.Process, n.PeerAddr(), p.log, "proofs.pbft"}
	l.ports[fmt.Sprint("pprof", i)] = port{p.Process, pprof, p.log, ""}
}

// kill kills the process, and waits until its ports are free.
func (p port) kill() {
	must(0, p.Kill())
	must(p.Wait())
}

// serve starts a command of pbft whose last flag takes an address, and adds that port under the given name.
func (l *lab) serve(t *testing.T, name, program, command string) {
	addr := testport.Addr(testport.Reserve(t))
	p := l.start(t, program+" --key proxy.pem "+command+addr, addr, "")
	testport.Until(t, name+" has started", func() bool { return bytes.Contains(must(os.ReadFile(p.log)), []byte(addr)) })
	l.ports[name] = p
}

// addKey creates a key, and grants it its name unless ids is 0.
func (l *lab) addKey(t *testing.T, name string, ids int) {
	key := must(identity.MakeClient(filepath.Join(l.dir, name+".pem"), name))
	l.keys[name] = must(identity.ClientCertificate(key, name))
	if line := crypto.FormatPublicKey(identity.Public(key)); ids > 0 {
		output(t, l.command(fmt.Sprintf("pbft grant %s %s --ids %d --rights submit,read", name, line, ids)))
	}
}

// A trial calls one port with one key, and watches for an expected text in all responses.
type trial struct {
	*testing.T
	*lab
	port
	who  string
	want *regexp.Regexp
	seen atomic.Bool
	last atomic.Value

	logged bool // logged is set if want may also match the log of the process.
}

// as returns a trial that calls another port, or with another key. What it sees does not count for x.
func (x *trial) as(who, port string) *trial {
	return &trial{T: x.T, lab: x.lab, port: x.ports[port], who: who, want: x.want, logged: x.logged}
}

func (x *trial) saw(v any) {
	text := fmt.Sprint(v)
	x.last.Store(text)
	if x.want.MatchString(text) {
		x.seen.Store(true)
	}
}

// concludes is like saw for a trial's last observation, so it fails at once if that is not the expected text.
func (x *trial) concludes(v ...any) {
	if x.saw(fmt.Sprint(v...)); !x.seen.Load() {
		x.Fatalf("got %q, want %q", x.last.Load(), x.want)
	}
}

func (x *trial) done() bool {
	return x.seen.Load() || x.logged && x.want.Match(must(os.ReadFile(x.log)))
}

// repeat calls f until the expected text appears, or n times. A limit that is much too high thus fails the trial.
func (x *trial) repeat(n int, f func()) {
	for i := 0; i < n && !x.done(); i++ {
		f()
	}
}

// suspendQuorum keeps the cluster from ordering anything until the trial ends or calls resume.
func (x *trial) suspendQuorum() (resume func()) {
	names := []string{"public2", "public3"}
	resume = func() {
		for _, name := range names {
			must(0, x.ports[name].Signal(syscall.SIGCONT))
		}
	}
	x.Cleanup(resume)
	for _, name := range names {
		must(0, x.ports[name].Signal(syscall.SIGSTOP))
		must(syscall.Wait4(x.ports[name].Pid, nil, syscall.WUNTRACED, nil)) // Its threads do not stop at once.
	}
	return resume
}

func (p port) proc(file string) string { return fmt.Sprintf("/proc/%d/%s", p.Pid, file) }

func (p port) peakMiB() int {
	m := regexp.MustCompile(`VmHWM:\s+(\d+)`).FindSubmatch(must(os.ReadFile(p.proc("status"))))
	return must(strconv.Atoi(string(m[1]))) / kib
}

func (x *trial) signer() crypto.Signer {
	return crypto.NewSigner(x.keys[x.who].PrivateKey.(ed25519.PrivateKey))
}

func (x *trial) tcpFrom(source byte) net.Conn {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IP{127, 0, 1, source}}}
	c := must(d.Dial("tcp", x.addr))
	context.AfterFunc(x.Context(), func() { _, _ = c.(*net.TCPConn).SetLinger(0), c.Close() })
	return c
}

// tcp connects from changing addresses, so that the limit on handshakes does not hide the others.
func (x *trial) tcp() net.Conn { return x.tcpFrom(byte(1 + x.sources.Add(1)%250)) }

func (x *trial) secure(c net.Conn, key tls.Certificate) *tls.Conn {
	o := identity.Config(func(crypto.PublicKey) error { return nil })
	o.ServerName, o.NextProtos, o.CurvePreferences = x.serverName, []string{"h2"}, []tls.CurveID{tls.X25519}
	o.Certificates = []tls.Certificate{key}
	return tls.Client(c, o)
}

func (x *trial) dial() net.Conn {
	if x.serverName == "" {
		return x.tcp()
	}
	return x.secure(x.tcp(), x.keys[x.who])
}

// send writes text to c, and watches what comes back.
func (x *trial) send(c net.Conn, text string) {
	_, _ = io.WriteString(c, text) // A refusal may close the connection.
	go func() {
		for b := make([]byte, kib); ; {
			n, err := c.Read(b)
			if n > 0 {
				x.saw(string(b[:n]))
			}
			if err != nil {
				x.saw("hung up")
				return
			}
		}
	}()
}

// fetch returns the whole response to a GET.
func (x *trial) fetch(c net.Conn, path string) string {
	fmt.Fprintf(c, "GET %s HTTP/1.0\r\n\r\n", path)
	response, _ := io.ReadAll(c)
	return string(response)
}

// metric returns the value of a metric. A busy replica leaves some metrics out, so it may take several scrapes.
func (x *trial) metric(name string) uint64 {
	line := regexp.MustCompile(`\n` + regexp.QuoteMeta(name) + ` (\d+)\n`)
	var match []string
	testport.Until(x, "the replica reports "+name, func() bool {
		c := x.dial()
		defer c.Close()
		match = line.FindStringSubmatch(x.fetch(c, "/metrics"))
		return match != nil
	})
	return must(strconv.ParseUint(match[1], 10, 64))
}

func (x *trial) client() *grpc.ClientConn {
	conn := x.dial()
	c := must(grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return conn, nil }),
		grpc.WithStaticStreamWindowSize(64*kib), grpc.WithStaticConnWindowSize(16*mib),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(wire.Codec()), grpc.MaxCallRecvMsgSize(64*mib))))
	x.Cleanup(func() { c.Close() })
	return c
}

// deaf is an HTTP/2 connection that ignores the server's limits, and lets the server send nothing but headers.
type deaf struct {
	mu       sync.Mutex
	frames   *http2.Framer
	calls    uint32
	answered chan struct{} // answered receives a value for each block of headers, and is closed with the connection.
}

func (x *trial) deaf() *deaf {
	c := x.dial()
	d := &deaf{frames: http2.NewFramer(c, c), answered: make(chan struct{}, mib)}
	d.frames.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	_, _ = io.WriteString(c, http2.ClientPreface) // The reader reports all failures.
	_ = d.frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize})
	go func() {
		defer close(d.answered)
		defer x.saw("hung up")
		for f, err := d.frames.ReadFrame(); err == nil; f, err = d.frames.ReadFrame() {
			switch f := f.(type) {
			case *http2.MetaHeadersFrame:
				x.saw(f.Fields)
				d.answered <- struct{}{}
			case *http2.RSTStreamFrame:
				x.saw(f.ErrCode)
			case *http2.PingFrame:
				d.mu.Lock()
				_ = d.frames.WritePing(true, f.Data)
				d.mu.Unlock()
			}
		}
	}()
	return d
}

// call begins a call, and sends data. If the data is a whole message, it ends the request.
func (d *deaf) call(method string, data []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var block bytes.Buffer
	for _, f := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":path", method}, {":authority", "localhost"},
		{"content-type", "application/grpc"},
	} {
		must(0, hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}))
	}
	d.calls++
	id, whole := 2*d.calls-1, len(data) >= 5 && int(binary.BigEndian.Uint32(data[1:])) == len(data)-5
	err := d.frames.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Bytes(), EndHeaders: true})
	for err == nil && len(data) > 0 {
		n := min(len(data), 16*kib)
		err, data = d.frames.WriteData(id, whole && n == len(data), data[:n]), data[n:]
	}
}

func framed(m proto.Message) []byte {
	b := must(proto.Marshal(m))
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(b))), b...)
}

// takes reports "slowed down" if n calls of f take at least the given time. A slow machine cannot fail this check.
func (x *trial) takes(least time.Duration, n int, f func()) {
	began := time.Now()
	for range n {
		f()
	}
	if took := time.Since(began); took < least {
		x.Fatalf("%d calls took %v, want at least %v", n, took, least)
	}
	x.saw("slowed down")
}
