//go:build linux

package main

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	// probeClients provides two clients for each of the four replicas.
	probeClients = 2 * replicas
	thinkTime    = 50 * time.Millisecond
	// attemptTimeout is how long one replica may take before the next one is tried.
	attemptTimeout = time.Second
	// probeTimeout is the time after which an operation counts as lost.
	probeTimeout = 20 * time.Second
	retryAfter   = 20 * time.Millisecond
)

// probe is a set of JSON clients that sign their own writes, and record when each was acknowledged. Each client has one
// write in flight. After an error, a client moves on to the next replica, unless sticky is set.
type probe struct {
	*cluster.Cluster
	name      string // name is the prefix of the clients' ids.
	replicas  []cluster.Caller
	key       ed25519.PrivateKey // key is nil if the cluster has no keys.
	clusterID []byte

	sticky bool
	paused atomic.Bool // While paused is set, clients send no new requests.
	stop   func()      // stop makes each client exit after its current request.
	wg     sync.WaitGroup
	begin  time.Time

	mu  sync.Mutex
	ops []operation
}

// A signer is what one client of a probe remembers.
type signer struct {
	replica int    // replica is the one that it has tried last.
	next    uint64 // next is its first unused number.
	since   uint64 // since is the batch of its latest result.
}

func probeClient(name string, index int) string { return fmt.Sprintf("%s/probe-%d", name, index) }

// newProbe returns a probe of the replicas from index first on.
func (c *trial) newProbe(first int) (*probe, error) {
	p := &probe{Cluster: c.Cluster, name: c.f.client(), begin: time.Now()}
	file := c.Path(c.Client + ".pem")
	for i := first; i < len(c.Procs); i++ {
		to, err := c.Caller(i)
		if err != nil {
			return nil, err
		}
		to.From = cluster.Clients
		to.KeyFile = file
		p.replicas = append(p.replicas, to)
	}
	if c.NoKeys {
		return p, nil
	}

	own, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		return nil, err
	}
	p.key, _ = own.PrivateKey.(ed25519.PrivateKey)

	f, err := cluster.ReadConfig(c.Path("pbft.yaml"))
	if err != nil {
		return nil, err
	}
	p.clusterID, err = hex.DecodeString(fmt.Sprint(f["cluster_id"]))
	return p, err
}

// sign returns the signature of a request without a session, as docs/reference/signing.md defines it for other
// languages.
func (p *probe) sign(op operation, since uint64) []byte {
	if p.key == nil {
		return nil
	}
	const kindOperation, kindKeyed, noClientTime = 1, 5, 0x7ff8000000000001
	u32 := func(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }
	u64 := func(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
	sized := func(s string) []byte { return append(u32(len(s)), s...) }

	kindAndOp := slices.Concat([]byte{kindOperation}, sized(op.Op))
	if op.Key != "" {
		digest := sha256.Sum256([]byte("pbft1/idempotency\x00" + op.Key))
		kindAndOp = slices.Concat([]byte{kindKeyed}, sized(string(digest[:])+string(u64(since))+op.Op))
	}

	session := sha256.Sum256(slices.Concat([]byte("pbft1/value\x00"), p.clusterID, []byte(op.Op)))
	session[0] |= 0x80
	signed := slices.Concat([]byte("pbft1/group\x00"), p.clusterID, sized(op.Client), session[:8], u32(1),
		u64(op.Number), kindAndOp, u64(noClientTime), sized(""))
	return slices.Concat(p.key.Public().(ed25519.PublicKey), ed25519.Sign(p.key, signed))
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
}

// client runs one client until running is cancelled. Its requests use ctx instead, so that the last one can still
// complete.
func (p *probe) client(ctx, running context.Context, index int) {
	s := &signer{replica: index % len(p.replicas)}
	for count := uint64(1); cluster.Sleep(running, thinkTime) == nil; {
		if p.paused.Load() {
			continue
		}

		op := operation{Client: probeClient(p.name, index), Number: count, Call: time.Now().UnixNano()}
		op.Op = fmt.Sprintf("put %s-probe-%d %d", mirrored, index, count)
		op.Key = usualKey(op)

		result, err := p.submit(ctx, s, op)
		op.Result = result
		op.Return = time.Now().UnixNano()
		op.Known = err == nil
		op.Failed = err != nil
		op.Error = fmt.Sprint(err)

		p.mu.Lock()
		p.ops = append(p.ops, op)
		p.mu.Unlock()
		count++
	}
}

// submit sends a write again and again until it is acknowledged, and returns its result. A write without an idempotency
// key keeps its number. With a key, each attempt has a new number, so only the key can prevent a second execution.
func (p *probe) submit(ctx context.Context, s *signer, op operation) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	for first := true; ; first = false {
		if first || op.Key != "" {
			op.Number = s.next
			s.next++
		}

		result, again, err := p.attempt(ctx, s, op)
		if err == nil || !again {
			return result, err
		}
		if !p.sticky {
			s.replica = (s.replica + 1) % len(p.replicas)
		}
		if cluster.Sleep(ctx, retryAfter) != nil {
			return "", fmt.Errorf("not acknowledged within %v; the last error was: %w", probeTimeout, err)
		}
	}
}

// attempt sends a write to one replica. After an error, it reports whether another attempt may succeed.
func (p *probe) attempt(ctx context.Context, s *signer, op operation) (result string, again bool, err error) {
	if !p.sticky {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
	}

	fields := map[string]any{
		"client": op.Client, "number": op.Number, "op": []byte(op.Op), "signature": p.sign(op, s.since),
	}
	if op.Key != "" {
		fields["idempotency_key"] = op.Key
		fields["since"] = s.since
	}
	body, _ := json.Marshal(fields) // Marshalling these values cannot fail.

	var answer struct {
		Status string
		N      uint64
		Result []byte
	}
	to := p.replicas[s.replica]
	if err := p.Call(ctx, to, "/v1/submit", body, &answer); err != nil {
		return "", transient(ctx, err), err
	}
	if answer.Status != "REPLY_STATUS_OK" {
		return "", false, fmt.Errorf("%s answered with the status %s", to.Endpoint, answer.Status)
	}

	s.since = answer.N
	return string(answer.Result), false, nil
}

// transient reports whether an attempt that ended with err may be repeated. Once ctx has ended, the error says nothing
// about the request: closing a TLS connection takes a moment, in which the replica may answer that the caller has left.
func transient(ctx context.Context, err error) bool {
	refusal, refused := errors.AsType[*cluster.HTTPError](err)
	return !refused || ctx.Err() != nil || refusal.Code >= 500 || refusal.Code == http.StatusTooManyRequests
}

// pause returns the longest interval without an acknowledgement. It considers the time from the start of the probe
// until end, or until the last acknowledgement if that came later.
func (p *probe) pause(end time.Time) time.Duration {
	at := answers(append(slices.Clip(p.ops), operation{Known: true, Return: end.UnixNano()}))
	return longestGap(at, p.begin.UnixNano(), at[len(at)-1])
}
