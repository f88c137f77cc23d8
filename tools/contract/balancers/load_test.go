//go:build linux

package balancers

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// callersEach is the number of concurrent callers at each entrance.
const callersEach = 3

// An entrance writes a text that nobody else writes. It may use the number, which is unique too.
type entrance func(text string, number uint64) error

// A load keeps all entrances busy, and never repeats a call that has failed.
type load struct {
	*lab
	callers sync.WaitGroup
	numbers []*atomic.Uint64 // numbers counts the calls of each entrance.
	ending  atomic.Bool

	mu       sync.Mutex
	outcomes map[string]error // outcomes holds the result of writing each text.
}

func (l *lab) dial(port int) *grpc.ClientConn {
	if l.tls == nil {
		return l.dialWith(port, insecure.NewCredentials())
	}
	return l.dialWith(port, insecure.NewCredentials(), grpc.WithPerRPCCredentials(password{}))
}

func (l *lab) dialWith(port int, security credentials.TransportCredentials, more ...grpc.DialOption) *grpc.ClientConn {
	conn, err := grpc.NewClient(l.at(port), append(more, grpc.WithTransportCredentials(security))...)
	l.must(err)
	l.t.Cleanup(func() { conn.Close() })
	return conn
}

// underLoad disturbs each proxy in turn, and returns the outcomes of the writes that were made meanwhile.
func (l *lab) underLoad(phase string, entrances map[string]entrance, disturb func(proxy int)) map[string]error {
	d := &load{lab: l, outcomes: map[string]error{}}
	defer d.callers.Wait()
	defer d.ending.Store(true)

	for name, write := range entrances {
		numbers := new(atomic.Uint64)
		d.numbers = append(d.numbers, numbers)
		for range callersEach {
			d.callers.Go(func() { d.keepWriting(phase+"-"+name, write, numbers) })
		}
	}

	// The second proxy follows as soon as the first is ready, when the balancer may not know that yet.
	d.awaitProgress()
	disturb(0)
	disturb(1)
	d.awaitProgress()
	return d.outcomes
}

func (d *load) keepWriting(prefix string, write entrance, numbers *atomic.Uint64) {
	for !d.ending.Load() {
		number := numbers.Add(1)
		text := fmt.Sprint(prefix, "-", number)
		err := write(text, number)

		d.mu.Lock()
		d.outcomes[text] = err
		d.mu.Unlock()

		// On a fast machine, the others could otherwise close the number of a call that waits for a new proxy.
		time.Sleep(10 * time.Millisecond)
	}
}

func (d *load) awaitProgress() {
	for _, numbers := range d.numbers {
		goal := numbers.Load() + 3*callersEach
		d.must(d.Await(d.ctx, func() error {
			if got := numbers.Load(); got < goal {
				return fmt.Errorf("an entrance has made %d of %d calls", got, goal)
			}
			return nil
		}))
	}
}

// check first restarts the proxies, which must fail no call. It then kills them, which tempts the balancer to repeat
// calls. executions counts how often each text has been written.
func (l *lab) check(entrances map[string]entrance, executions func() map[string]int) {
	restarted := l.underLoad("restart", entrances, l.restartProxy)
	killed := l.underLoad("kill", entrances, func(i int) {
		l.proxies[i].Kill()
		l.startProxy(i)
	})
	executed := executions()

	for text, err := range restarted {
		if err != nil || executed[text] != 1 {
			l.t.Errorf("%s was executed %d times, and its call returned: %v", text, executed[text], err)
		}
	}

	failed := 0
	for text, err := range killed {
		if err != nil {
			failed++
		}
		if executed[text] > 1 || (err == nil && executed[text] == 0) {
			l.t.Errorf("%s was executed %d times, and its call returned: %v", text, executed[text], err)
		}
	}
	l.t.Logf("%d writes during the restarts; %d during the kills, of which %d failed", len(restarted), len(killed), failed)
}
