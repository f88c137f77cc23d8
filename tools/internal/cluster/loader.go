//go:build linux

package cluster

import (
	"encoding/json"
	"io"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// An Action is what an operation does, if it is neither a write nor a read.
type Action string

// These are the actions.
const (
	Prepare  Action = "prepare"  // Prepare sends nothing, and returns a request in Stored.
	Position Action = "position" // Position returns the feeds' current position in Result. The Go client lacks it.
	Log      Action = "log"      // Log follows the log, from the resume in From.
	Mirror   Action = "mirror"   // Mirror copies the entries with the prefix in Op, from the mark in From.
)

// An Operation is a call of a client library, together with its outcome as that library saw it.
type Operation struct {
	Connection int // Operations with the same Connection share one instance of the client library.
	Action     Action
	Client     string // Client is the client id.
	Number     uint64 // Number is the request number. If it is 0, the library picks it, and the outcome has it.
	Op         string
	Key        string // Key is the idempotency key of a write.
	Stored     string // Stored is a request to send again. A write without a key sets it if its outcome is unknown.
	From       string // From is where a feed or a mirror continues. If it is empty, they start afresh.
	// Read asks for a read. With Try, the Go client submits an operation that it cannot read at once, and clears Read.
	Read, Try bool
	Timeout   time.Duration // Timeout is when the client gives up. Zero means never.
	// Group makes a new instance of the library for Python or TypeScript group its writes.
	Group bool
	// Service gives such an instance the option service, so it also moves between client ids.
	Service bool
	// Defaults leaves the option check of those libraries as it is. They then fail for a result that is gone.
	Defaults bool

	Call, Return int64  // Call and Return are in nanoseconds since 1970, and come from a monotonic clock.
	Known        bool   // Known is set if the operation was executed. Otherwise it may or may not have been.
	Gone         bool   // Gone is set if it was executed but its result is no longer kept.
	Refused      bool   // Refused is set if the library has reported the result as the application's refusal.
	Result       string // Result is valid only if Known is set.
	Batch        uint64 // Batch is the batch that executed a write.
	Repeated     bool   // Repeated is set if an earlier call with the same key has executed it.
	Error        string // Error says why the outcome is not known.
	Unsent       bool   // Unsent is set if this call has not executed it, and never will.
	Never        bool   // Never is set if another request has used or closed its number.
	Failed       bool   // Failed is set if it ended with an error that giving up does not explain.
	OtherHistory bool   // OtherHistory is set if a feed has ended because the cluster lacks what it has shown.
}

// An Item is a part of the log or of a mirror. Its fields are named as in the streams of the HTTP API.
type Item struct {
	Type string // Type is "entry" or "gap" in the log, and "reset", "put", "delete" or "synced" in a mirror.

	Position, Resume   string
	Client, Op, Result string

	Key, Value   string
	Batch        uint64
	Mark, Reason string
}

// A Loader is a process that runs one of the client libraries. It is safe for concurrent use.
//
// The programs "loader", "loader-python" and "loader-typescript" have their sources in the directory loader. Each
// takes the paths of a configuration file, which it never reads again, and of a key. It reads operations from standard
// input, one JSON object per line with an additional ID, and carries them out concurrently. It writes lines with the
// same ID: one for each Item, and a last one with the fields of the outcome.
type Loader struct {
	*Process
	mu       sync.Mutex // mu guards requests and sent.
	requests *json.Encoder
	sent     int
	waiting  sync.Map      // waiting holds a *call for the ID of each operation in flight.
	drained  chan struct{} // drained is closed when the process's last line has been handled.
}

// A call is an operation in flight.
type call struct {
	handle  func(Item)
	outcome chan json.RawMessage
}

// StartLoader starts the program at path as a client of a configuration file. The Go client's key file may be empty,
// for a cluster without keys.
func (c *Cluster) StartLoader(path, file, keyFile string) (*Loader, error) {
	cmd := exec.Command(path, file, keyFile)
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	l := &Loader{requests: json.NewEncoder(in), drained: make(chan struct{})}
	if l.Process, err = c.Spawn(Clients, filepath.Base(path), cmd); err != nil {
		return nil, err
	}
	go l.dispatch(out)
	return l, nil
}

// dispatch passes each line of the process to its call. Anything but such a line ends the process.
func (l *Loader) dispatch(out io.Reader) {
	defer close(l.drained)
	defer func() { _ = l.Signal(syscall.SIGKILL) }() // It has normally exited already.

	for lines := json.NewDecoder(out); ; {
		var line json.RawMessage
		var m struct {
			ID   int
			Item *Item
		}
		if lines.Decode(&line) != nil || json.Unmarshal(line, &m) != nil {
			return
		}

		waiting, ok := l.waiting.Load(m.ID)
		switch {
		case !ok:
			return
		case m.Item != nil:
			waiting.(*call).handle(*m.Item)
		default:
			l.waiting.Delete(m.ID)
			waiting.(*call).outcome <- line
		}
	}
}

// Do carries out an operation, and returns it with its outcome. It returns an error only if the process ends first.
func (l *Loader) Do(op Operation) (Operation, error) { return l.Follow(op, nil) }

// Follow is like Do, for the actions Log and Mirror. It passes each item to handle, which must not block. Only an error
// or the end of the process ends such an operation.
func (l *Loader) Follow(op Operation, handle func(Item)) (Operation, error) {
	c := &call{handle: handle, outcome: make(chan json.RawMessage, 1)}
	op.Call = now()

	l.mu.Lock()
	l.sent++
	l.waiting.Store(l.sent, c)
	_ = l.requests.Encode(struct { // This fails only if the process has ended.
		ID int
		Operation
	}{ID: l.sent, Operation: op})
	l.mu.Unlock()

	select {
	case line := <-c.outcome:
		op.Return = now() // The Go client replaces both times with its own, which are more exact.
		err := json.Unmarshal(line, &op)
		return op, err
	case <-l.drained:
		<-l.Done
		return op, l.Check()
	}
}

var began = time.Now()

func now() int64 { return began.UnixNano() + int64(time.Since(began)) }
