//go:build linux

package contract

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// journal is a program that answers each operation with its position in the log, like the application "log". It also
// stores the operation under that position, so that the log determines what reads and mirrors must show.
const journal = `
def apply(op):
    count = pbft.get("count", "0")
    if op == "count":
        return count
    count = str(int(count) + 1)
    pbft.put("count", count)
    pbft.put("journal/" + count, op)
    return count
`

const journalPrefix = "journal/"

// A mirror keeps a copy of the journal as docs/feeds.md says. It commits the items at each "synced", and continues from
// the last mark after a restart.
type mirror struct {
	name string
	// follow passes the items after the last mark to handle, until its context ends.
	follow func(context.Context, *lab, *mirror) error

	mu      sync.Mutex
	pending []cluster.Item
	entries map[string]string
	mark    string
	copies  []exactCopy // copies holds those since the last reset.
	resets  []string    // resets holds the reason for each fresh copy.
	err     error       // err says why the mirror has ended although nobody stopped it.
}

// An exactCopy is what a mirror has claimed to be the state after a batch.
type exactCopy struct {
	batch   uint64
	entries map[string]string
}

func (m *mirror) handle(item cluster.Item) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if item.Type != "synced" {
		m.pending = append(m.pending, item)
		return
	}

	for _, change := range m.pending {
		switch change.Type {
		case "reset":
			m.entries = map[string]string{}
			m.copies = nil
			m.resets = append(m.resets, change.Reason)
		case "put":
			m.entries[change.Key] = change.Value
		case "delete":
			delete(m.entries, change.Key)
		}
	}

	m.pending = nil
	m.mark = item.Mark
	m.copies = append(m.copies, exactCopy{batch: item.Batch, entries: maps.Clone(m.entries)})
}

// rollBack drops the items since the last mark, and returns that mark.
func (m *mirror) rollBack() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending = nil
	return m.mark
}

// addMirrors starts a mirror in each library and one at the proxy, and waits for their first copies.
func (l *lab) addMirrors() {
	for _, name := range libraries {
		l.mirrors = append(l.mirrors, &mirror{name: string(name), follow: name.follow})
	}
	l.mirrors = append(l.mirrors, &mirror{name: "proxy", follow: followProxy})
	l.resets = []string{"new"}

	l.startMirrors()
	l.awaitMirrors(0)
}

// startMirrors starts the mirrors from their marks, and sets stopMirrors.
func (l *lab) startMirrors() {
	ctx, cancel := context.WithCancel(l.ctx)
	var running sync.WaitGroup
	l.stopMirrors = func() {
		cancel()
		running.Wait()
	}

	for _, m := range l.mirrors {
		running.Go(func() {
			err := m.follow(ctx, l, m)
			m.mu.Lock()
			defer m.mu.Unlock()
			if ctx.Err() == nil {
				m.err = err
			}
		})
	}
}

func (name library) follow(ctx context.Context, l *lab, m *mirror) error {
	loader, err := l.loader(name)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, loader.Kill)()

	op, err := loader.Follow(cluster.Operation{
		Connection: l.newInstance(), Action: cluster.Mirror, Client: keyName, Op: journalPrefix, From: m.rollBack(),
	}, m.handle)
	if err != nil {
		return err
	}
	return fmt.Errorf("it has ended: %s", op.Error)
}

// followProxy reconnects whenever its stream ends, as the caller of an HTTP stream has to.
func followProxy(ctx context.Context, l *lab, m *mirror) error {
	for {
		l.readStream(ctx, m.rollBack(), m.handle)
		if err := cluster.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// readStream reads one HTTP stream of a mirror, until it ends for whatever reason.
func (l *lab) readStream(ctx context.Context, mark string, handle func(cluster.Item)) {
	query := url.Values{"prefix": {journalPrefix}}
	if mark != "" {
		query.Set("from", mark)
	}
	address := "http://" + l.Endpoint(proxyHost) + "/v1/mirror?" + query.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return
	}

	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return
	}
	defer response.Body.Close()

	for lines := json.NewDecoder(response.Body); ; {
		var item cluster.Item
		if lines.Decode(&item) != nil {
			return
		}
		handle(item)
	}
}

// awaitMirrors waits until each mirror has either ended or caught up with a batch of the current cluster.
func (l *lab) awaitMirrors(batch uint64) {
	l.must(cluster.Poll(l.ctx, 100*time.Millisecond, 2*callTimeout, func() (string, error) {
		for _, m := range l.mirrors {
			m.mu.Lock()
			arrived := len(m.resets) >= len(l.resets) && m.copies[len(m.copies)-1].batch >= batch
			ended := m.err != nil
			m.mu.Unlock()

			if !arrived && !ended {
				return fmt.Sprintf("the mirror %s has not caught up with batch %d", m.name, batch), nil
			}
		}
		return "", nil
	}))
}

// checkMirrors checks that every mirror catches up, and that each exact copy is the true state after its batch.
func (l *lab) checkMirrors(log history) {
	l.awaitMirrors(log[len(log)-1].batch)

	for _, m := range l.mirrors {
		m.mu.Lock()
		if m.err != nil {
			l.t.Errorf("the mirror %s: %v", m.name, m.err)
		}
		if !slices.Equal(m.resets, l.resets) {
			l.t.Errorf("the mirror %s began afresh for the reasons %q, want %q", m.name, m.resets, l.resets)
		}
		for _, c := range m.copies {
			if want := log.journalAfter(c.batch); !maps.Equal(c.entries, want) {
				l.t.Errorf("after batch %d, the mirror %s has %v, want %v", c.batch, m.name, c.entries, want)
				break
			}
		}
		m.mu.Unlock()
	}
}

func (h history) journalAfter(batch uint64) map[string]string {
	entries := map[string]string{}
	for _, e := range h {
		if e.batch <= batch {
			entries[journalPrefix+e.Result] = e.Op
		}
	}
	return entries
}
