//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

const (
	// probeClients provides two clients for each of the four replicas.
	probeClients = 2 * replicas
	firstClient  = 7000
	thinkTime    = 50 * time.Millisecond
	// attemptTimeout is how long one replica may take before the next one is tried.
	attemptTimeout = time.Second
	// probeTimeout is the time after which an operation counts as lost.
	probeTimeout = 20 * time.Second
	retryAfter   = 20 * time.Millisecond
)

// probe is a set of JSON clients that record when each operation was acknowledged. Each client has one operation in
// flight. After an error, a client moves on to the next replica, unless sticky is set.
type probe struct {
	addrs  []string
	sticky bool
	paused atomic.Bool // While paused is set, clients send no new requests.
	http   http.Client
	stop   func() // stop makes each client exit after its current request.
	wg     sync.WaitGroup
	begin  time.Time

	mu     sync.Mutex
	acks   []ack
	errors []string
}

// ack is an acknowledged operation.
type ack struct {
	id, op    string // id and op have the same format as in dumps.
	at, asked time.Time
}

func newProbe(addrs []string) *probe {
	p := &probe{addrs: addrs, begin: time.Now()}
	p.http.Transport = &http.Transport{MaxIdleConnsPerHost: probeClients}
	return p
}

func (p *probe) start(ctx context.Context) {
	running, stop := context.WithCancel(ctx)
	p.stop = stop
	for i := range probeClients {
		p.wg.Go(func() { p.client(ctx, running, i) })
	}
}

// end stops the clients and waits for the operations in flight.
func (p *probe) end() {
	p.stop()
	p.wg.Wait()
	p.http.CloseIdleConnections()
}

// client runs one client until running is cancelled. Its requests use ctx instead, so that the last one can still
// complete.
func (p *probe) client(ctx, running context.Context, index int) {
	replica := index % len(p.addrs)
	for number := 0; process.Sleep(running, thinkTime) == nil; {
		if p.paused.Load() {
			continue
		}
		asked, client := time.Now(), firstClient+index
		op := fmt.Sprintf("probe %d of %d", number, client)
		var err error
		replica, err = p.submit(ctx, replica, client, number, op)
		now := time.Now()
		p.mu.Lock()
		if err != nil {
			p.errors = append(p.errors, fmt.Sprintf("operation %d of client %d: %v", number, client, err))
		} else {
			p.acks = append(p.acks, ack{fmt.Sprintf("%d, %d", client, number), fmt.Sprintf("%q", op), now, asked})
		}
		p.mu.Unlock()
		number++
	}
}

// submit sends one operation and retries it under the same number until it is acknowledged. It returns the replica that
// acknowledged it.
func (p *probe) submit(ctx context.Context, replica, client, number int, op string) (int, error) {
	body, err := json.Marshal(map[string]any{"id": []int{client, number}, "data": op})
	if err != nil {
		return replica, err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for {
		again, err := p.attempt(ctx, p.addrs[replica], body)
		if err == nil || !again {
			return replica, err
		}
		if !p.sticky {
			replica = (replica + 1) % len(p.addrs)
		}
		if process.Sleep(ctx, retryAfter) != nil {
			return replica, fmt.Errorf("not acknowledged within %v; the last error was: %w", probeTimeout, err)
		}
	}
}

// attempt sends the operation to one replica. After an error, it reports whether
// another replica may succeed.
func (p *probe) attempt(ctx context.Context, addr string, body []byte) (again bool, err error) {
	if !p.sticky {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/request", bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	resp, err := p.http.Do(r)
	if err != nil {
		return true, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		return true, err
	}
	var answer struct {
		Status string `json:"status"`
	}
	if resp.StatusCode == http.StatusOK && json.Unmarshal(text, &answer) == nil && answer.Status == "OK" {
		return false, nil
	}
	again = resp.StatusCode >= 500 || resp.StatusCode == http.StatusTooManyRequests
	return again, fmt.Errorf("%s from %s: %s", resp.Status, addr, bytes.TrimSpace(text))
}

// pause returns the longest interval without an acknowledgement. It considers the time from the start of the probe
// until end, or until the last acknowledgement if that came later.
func (p *probe) pause(end time.Time) time.Duration {
	at := []int64{end.UnixNano()}
	for _, a := range p.acks {
		at = append(at, a.at.UnixNano())
	}
	slices.Sort(at)
	return longestGap(at, p.begin.UnixNano(), at[len(at)-1])
}
