package bench

import (
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/client/pbftclient"
)

// keyPrefix returns the beginning of the keys of a run. Its random part does not come from the seed, which is the same
// for everybody by default.
func (o *Options) keyPrefix() (string, error) {
	const nameLength = 8

	switch {
	case strings.Contains(o.prefix, " "): // The key would end there, and so be one without the random name.
		return "", fmt.Errorf("--prefix must not contain a space, got %q", o.prefix)
	case o.overwrite:
		return o.prefix, nil
	}
	return o.prefix + "bench-" + strings.ToLower(cryptorand.Text()[:nameLength]) + "/", nil
}

// workload generates operations, which are determined by its seed and prefix. It is not safe for concurrent use.
type workload struct {
	random  *rand.Rand
	kind    string
	prefix  string
	keys    int
	digits  int
	size    int
	padding []byte
	fixed   []byte // fixed is the operation that a micro-benchmark repeats, or nil.
}

// newWorkload returns the workload of the client with the given index.
func newWorkload(o *Options, index int) *workload {
	w := &workload{
		random: rand.New(rand.NewPCG(o.seed, uint64(index))),
		kind:   o.workload, prefix: o.prefix, keys: o.keys, digits: o.digits(), size: o.size,
	}
	w.padding = letters(w.random, o.size)
	if o.micro != nil {
		w.fixed = o.micro.operation(o.microKey(index), w.padding)
	}
	return w
}

// letters returns n bytes of text.
func letters(random *rand.Rand, n int) []byte {
	const all = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_"
	b := make([]byte, n)
	for i := range b {
		b[i] = all[random.IntN(len(all))]
	}
	return b
}

// digits returns the number of digits in a key.
func (o *Options) digits() int { return len(strconv.Itoa(o.keys - 1)) }

// smallest returns the smallest size of an operation in bytes.
func (o *Options) smallest() int {
	if o.workload == "log" || o.micro != nil {
		return max(len(o.prefix), 1)
	}
	return len("put  ") + len(o.prefix) + o.digits()
}

// workloads has a key for each valid workload. If the workload needs a key-value store, the value names an alternative
// to suggest for the log state machine, which accepts any bytes. Otherwise the value is empty.
var workloads = map[string]string{
	"log": "", "0/0": "", "4/0": "", "kv-put": "log", "kv-mixed": "log", "kv-get": "log", "0/4": "0/0 or 4/0",
}

// next returns the next operation, reusing buf if it is large enough. If the workload has a fixed operation, next
// returns that instead, and the caller must not modify it.
func (w *workload) next(buf []byte) []byte {
	if w.fixed != nil {
		return w.fixed
	}
	op := buf[:0]
	if cap(op) < w.size {
		op = make([]byte, 0, w.size)
	}
	switch {
	case w.kind == "log": // Another application may take the whole operation for a key.
		op = strconv.AppendUint(append(op, w.prefix...), w.random.Uint64()>>11, 36)
		op = op[:min(len(op), w.size)]
	case w.kind == "kv-get", w.kind == "kv-mixed" && w.random.Uint64()&1 == 0:
		return w.appendKey(append(op, "get "...))
	default:
		op = append(w.appendKey(append(op, "put "...)), ' ')
	}
	return append(op, w.padding[len(op):]...)
}

// readsUnordered reports whether the operations are sent as reads, which the replicas answer without ordering them.
func (w *workload) readsUnordered() bool { return w.kind == "kv-get" }

// appendKey appends the prefix, and a random number with leading zeros.
func (w *workload) appendKey(op []byte) []byte {
	x := w.random.IntN(w.keys)
	op = append(op, w.prefix...)
	op = op[:len(op)+w.digits]
	for i := len(op) - 1; i >= len(op)-w.digits; i-- {
		op[i] = byte('0' + x%10)
		x /= 10
	}
	return op
}

const (
	// microBytes is the size that the paper calls 4 KB.
	microBytes = 4096
	// tinyBytes is the largest result that counts as 0 KB. It is enough for the result OK from the kv state machine, and
	// for any position in the log.
	tinyBytes = 20
)

// micro is one of the micro-benchmarks of the PBFT paper (OSDI'99, section 7.2), which are named after the sizes of the
// operation and the result in KB. The paper's service does nothing, whereas this one has to access one key per client.
// As in the paper, each client repeats the same operation.
type micro struct {
	size   int // size of an operation, in bytes; 0 means as small as its key allows
	result int // size of a result, in bytes; 0 means at most tinyBytes
}

var micros = map[string]micro{
	"0/0": {},
	"4/0": {size: microBytes},
	"0/4": {result: microBytes},
}

// completeMicro sets size and keys for a micro-benchmark.
func (o *Options) completeMicro() error {
	m, ok := micros[o.workload]
	if !ok {
		return nil
	}

	key := o.microKey(0)
	m.size = max(m.size, len("put "+key+" 0"))
	if m.result > 0 {
		m.size = len("get " + key)
	}

	switch {
	case o.sizeGiven:
		return fmt.Errorf("--size does not apply to --workload %s, whose operations have %d bytes: leave it out",
			o.workload, m.size)
	case o.keysGiven:
		return fmt.Errorf("--keys does not apply to --workload %s, which has one key per client: leave it out", o.workload)
	}

	o.micro = &m
	o.size = m.size
	o.keys = maxClients // This gives the keys four digits, enough for one per client.
	return nil
}

// microKey returns the one key of a client in a micro-benchmark.
func (o *Options) microKey(client int) string { return fmt.Sprintf("%s%04d", o.prefix, client) }

// operation returns the operation on a key, padded with text.
func (m *micro) operation(key string, text []byte) []byte {
	if m.result > 0 {
		return []byte("get " + key)
	}
	op := fmt.Appendf(make([]byte, 0, m.size), "put %s ", key)
	return append(op, text[len(op):m.size]...)
}

// check returns an error if a result has the wrong size, which also catches the application's error messages. m may be
// nil.
func (m *micro) check(r *pbftclient.Result) error {
	switch {
	case m == nil:
		return nil
	case m.result > 0 && r.Gone:
		return fmt.Errorf("the replicas kept only the digest of a result of %d bytes: "+
			"raise max_cached_result or reply_bytes in the configuration", r.Size)
	case m.result > 0 && len(r.Value) != m.result:
		return fmt.Errorf("result of %d bytes, want %d: %.100q", len(r.Value), m.result, r.Value)
	case m.result == 0 && len(r.Value) > tinyBytes:
		return fmt.Errorf("result of %d bytes, want at most %d: %.100q", len(r.Value), tinyBytes, r.Value)
	}
	return nil
}
