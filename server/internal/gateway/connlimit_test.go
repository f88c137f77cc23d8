package gateway

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestTheLimitsOnConnectionsAreThoseOfTheManual(t *testing.T) {
	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		for open, want := range map[int]struct{ client, strangers int }{
			8192: {client: 2048, strangers: 1024},
			410:  {client: 102, strangers: 102},
		} {
			got := want
			_, got.client = p.server.connQuota(p.server.holderOf(publicKeyOf("alice")), open)
			_, got.strangers = p.server.connQuota(p.server.holderOf(publicKeyOf("eve")), open)
			if got != want {
				t.Errorf("with %d connections in all, the limits are %+v, want %+v", open, got, want)
			}
		}
	})
}

// A process has one connection, on which it proves its key with a token, as the libraries do.
type process struct {
	port *simulatedPort
	name string
	conn net.Conn
}

// startProcesses connects n processes with one key, each of which must be served.
func (p *simulatedPort) startProcesses(name string, n int) (all []process) {
	p.t.Helper()
	for i := range n {
		all = append(all, process{port: p, name: name, conn: p.connect("", "")})
		if !all[i].isServed() {
			p.t.Fatalf("process %d of %s is not served", i, name)
		}
	}
	return all
}

func (x process) isServed() bool {
	const call = "GET /v1/status HTTP/1.1\r\nHost: %s\r\nAuthorization: %s\r\n\r\n"
	fmt.Fprintf(x.conn, call, x.port.addr, x.port.bearerOf(x.name))
	response, err := http.ReadResponse(bufio.NewReader(x.conn), nil)
	if err != nil {
		return false
	}
	defer response.Body.Close()

	_, err = io.Copy(io.Discard, response.Body)
	return err == nil && response.StatusCode == http.StatusOK
}

func countServed(all []process) (n int) {
	for _, x := range all {
		if x.isServed() {
			n++
		}
	}
	return n
}

// expectLines checks how many lines of the log hold a text.
func (p *simulatedPort) expectLines(text string, want int) {
	p.t.Helper()
	synctest.Wait()
	if n := p.linesWith(text); n != want {
		p.t.Errorf("the log has %d lines with %s, want %d", n, text, want)
	}
}

func TestHundredsOfProcessesWithOneKeyKeepTheirConnections(t *testing.T) {
	longtest.Slow(t)
	needFiles(t, 4096)
	const processes = 400

	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		p.grantIDs("shop", 16)
		if n := countServed(p.startProcesses("shop", processes)); n != processes {
			t.Errorf("%d of %d processes have kept their connections", n, processes)
		}
		p.expectLines("level=WARN", 0)
	})
}

// needFiles skips a test if the process may open too few files for it.
func needFiles(t *testing.T, files uint64) {
	if openFiles() < files {
		longtest.Unable(t, "this test needs a limit of %d open files, but has %d", files, openFiles())
	}
}

// simulateSmallPort gives the replica 80 files, which leave room for 32 connections, and for 8 of one key.
func simulateSmallPort(t *testing.T, test func(*testing.T, *simulatedPort)) {
	needFiles(t, 4096) // With fewer, the rounding below would matter.
	simulateAmong(t, false, int(min(openFiles()/80, math.MaxInt)), test)
}

func TestAKeyWithTooManyConnectionsLosesOnlyItsOwnAndIsLogged(t *testing.T) {
	simulateSmallPort(t, func(t *testing.T, p *simulatedPort) {
		bob := p.startProcesses("bob", 8)
		alice := p.startProcesses("alice", 40)
		if newest, all := countServed(alice[32:]), countServed(alice); newest != 8 || all != 8 {
			t.Errorf("alice has kept %d connections, and %d of her newest, want only the newest 8", all, newest)
		}
		if n := countServed(bob); n != 8 {
			t.Errorf("bob has kept %d of his 8 connections", n)
		}
		p.expectLines(`what="connections of one client" limit=8`, 1)
		p.expectLines("client=alice", 1)

		// The line about alice does not hide that about bob.
		p.startProcesses("bob", 1)
		p.expectLines("client=bob", 1)
		p.expectLines("level=WARN", 2)
	})
}

// A caller with a token is a stranger until its first call, and a health check remains one.
func TestAFewKeysThatFillThePortLockNobodyOut(t *testing.T) {
	simulateSmallPort(t, func(t *testing.T, p *simulatedPort) {
		for i := range 4 {
			name := fmt.Sprint("greedy", i)
			p.grantIDs(name, 1)
			p.startProcesses(name, 8)
		}

		if n := countServed(p.startProcesses("bob", 5)); n != 5 {
			t.Errorf("bob has kept %d of his 5 connections", n)
		}
		if !p.callOnce("", "GET /healthz", "", "") {
			t.Error("a health check has failed")
		}
		if p.linesWith(`what="connections of all clients" limit=30`) == 0 || p.linesWith("client=greedy") == 0 {
			t.Error("the log does not name the limit, and a client that has lost a connection")
		}
	})
}

func TestTheLimitsOnStrangersAreLoggedToo(t *testing.T) {
	simulateSmallPort(t, func(t *testing.T, p *simulatedPort) {
		for range 10 {
			p.connect("eve", "GET")
			synctest.Wait()
		}
		p.expectLines(`what="connections of strangers" limit=8`, 1)

		for range 10 {
			silent, err := testport.Dial(t.Context(), p.addr)
			if err != nil {
				t.Fatal(err)
			}
			defer silent.Close()
		}
		p.expectLines(`what="new connections from one address" limit=8`, 1)
	})
}

func TestHandshakesThatWaitInVainAreLogged(t *testing.T) {
	longtest.Slow(t)
	needFiles(t, 4096)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))

	simulate(t, false, func(t *testing.T, p *simulatedPort) {
		// On two cores, an address may make 100 handshakes at once, and 250 in the five seconds that they can wait.
		var callers sync.WaitGroup
		for range 370 {
			callers.Go(func() { p.callOnce("eve", "GET /healthz", "", "") })
		}
		callers.Wait()
		p.expectLines(`what="TLS handshakes per second from one address" limit=50`, 1)
	})
}
