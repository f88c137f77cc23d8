package gateway

import (
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	// outboxBytes bounds the size of the replies that are queued for one stream. If a client falls this far behind, its
	// stream is closed. It then opens another one and asks for what it missed.
	outboxBytes = 32 << 20
	// maxOutboxes bounds the total size of the replies that are queued for all streams. A client may hold no more than the
	// amount that remains free. If there are k slow readers, each gets 1/(k+1) of the total, and the same share is left
	// for everybody else.
	maxOutboxes = 256 << 20
	// strangerOutboxBytes and maxStrangerOutboxes are the same limits for strangers, who get
	// nothing but refusals.
	strangerOutboxBytes = 64 << 10
	maxStrangerOutboxes = 16 << 20
	// responseBytes is the size at which a response is considered full. It keeps responses below the default limit of gRPC
	// clients, 4 MiB, unless a single block is larger.
	responseBytes = 1 << 20
	// maxSpareBytes bounds the capacity that a new response reserves for later items. Where large and small answers
	// alternate, each small one would otherwise leave as much garbage as a large one.
	maxSpareBytes = 64 << 10
	// maxRefusalText bounds the length of a refusal's message, in bytes.
	maxRefusalText = 512
)

// outbox is the send queue of one session stream. Any goroutine may add items, but only the stream's sender takes them.
// Items are encoded as they are added, so the queue keeps no other memory alive and knows its size on the wire.
type outbox struct {
	wake wait.Bell     // wake signals that there is something to send, or that the stream has ended.
	over chan struct{} // over is closed when the stream must end.

	ticket message.Ticket // ticket and key were issued for this stream, and are sent with each ServerInfo.
	key    message.Key

	pass   atomic.Pointer[pass] // pass is nil unless the stream belongs to a known client with a key.
	writes atomic.Bool          // writes is set if the stream was admitted with the right to submit requests.

	mu      sync.Mutex
	quota   outboxQuota
	info    *wire.ServerInfo // info is the latest ServerInfo that is waiting to be sent, or nil.
	waiting []response
	usual   int   // usual is the size of the previous response, and the expected size of the next.
	bytes   int   // bytes counts what is queued, or taken but not yet sent.
	err     error // err is the reason why the stream must end, or nil.
	line    readLine
}

// response is a partly built SessionResponse.
type response struct {
	data           []byte
	items, results int
}

// An outboxQuota holds the counters to which an outbox adds its bytes, and their limits.
type outboxQuota struct {
	all, client    *atomic.Int64
	most, mostEach int
}

func newOutbox(all *atomic.Int64) *outbox {
	return &outbox{
		wake: wait.NewBell(), over: make(chan struct{}),
		quota: outboxQuota{all: all, client: new(atomic.Int64), most: maxOutboxes, mostEach: outboxBytes},
	}
}

// setQuota moves the queued bytes to another quota.
func (o *outbox) setQuota(q outboxQuota) {
	o.mu.Lock()
	defer o.mu.Unlock()

	n := o.bytes
	o.hold(-n)
	o.quota = q
	o.hold(n)
}

func (o *outbox) addInfo(info *wire.ServerInfo) {
	o.mu.Lock()
	defer o.mu.Unlock()

	own := *info
	own.Ticket = o.ticket
	own.VoucherKey = o.key
	o.info = &own // This replaces any older one that is still queued.
	o.wake.Ring()
}

func (o *outbox) addBlock(b wire.Block) {
	o.queueBlock(b)
	o.wake.Ring()
}

func (o *outbox) queueVoucher(v wire.Voucher) {
	if !o.pass.Load().covers(v.N) {
		return
	}
	o.queue(voucherSize, 0, &wire.SessionResponse{Vouchers: []wire.Voucher{v}})
}

func (o *outbox) queueBlock(b wire.Block) {
	if !o.pass.Load().covers(b.N) {
		return
	}
	o.queue(blockSize(&b), len(b.Results), &wire.SessionResponse{Blocks: []wire.Block{b}})
}

func (o *outbox) addSingle(x wire.Single) {
	if !o.pass.Load().covers(x.Result.N) {
		return
	}
	o.add(singleSize(&x), &wire.SessionResponse{Singles: []wire.Single{x}})
}

func (o *outbox) addRead(a wire.ReadAnswer, vouchers ...wire.Voucher) {
	// The result may stem from a batch after the revocation.
	if !o.pass.Load().valid() {
		a.Result = nil
		a.Digest = crypto.Digest{}
		a.Order = true
		vouchers = nil
	}

	o.add(readSize+len(a.Result)+len(vouchers)*voucherSize,
		&wire.SessionResponse{Reads: []wire.ReadAnswer{a}, Vouchers: vouchers})
}

func (o *outbox) addRefusal(r wire.Refusal) {
	r.Message = escape.Clip(r.Message, maxRefusalText)
	o.add(refusalSize(&r), &wire.SessionResponse{Refusals: []wire.Refusal{r}})
}

// add queues an item without results, and wakes the sender.
func (o *outbox) add(size int, item *wire.SessionResponse) {
	o.queue(size, 0, item)
	o.wake.Ring()
}

// queue encodes one item, which takes at most size bytes and contains the given number of results. It does not wake the
// sender, so the item is sent after the next signal. If the queue is full, the stream ends.
func (o *outbox) queue(size, results int, item *wire.SessionResponse) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return
	}

	// A client may hold no more than remains free, on all of its streams together. Waiting for room is not an option,
	// because it would let a client that does not read hold up the replica.
	if most := min(o.quota.mostEach, o.share()); o.bytes+size > most {
		o.end(status.Errorf(codes.ResourceExhausted, "more than %d bytes of replies are queued because the client is not "+
			"reading them; open another stream and ask again", max(most, 0)))
		return
	}

	items := max(1, len(item.Vouchers)) // The answer to a read may carry several vouchers.
	r := o.room(size, items, results)
	before := len(r.data)
	r.data = item.Append(r.data)
	r.items += items
	r.results += results
	o.hold(len(r.data) - before)
}

// share returns how many bytes the stream may hold, in view of what all others hold.
func (o *outbox) share() int {
	onOtherStreams := int(o.quota.client.Load()) - o.bytes
	free := o.quota.most - int(o.quota.all.Load())
	return free - onOtherStreams
}

// hold adds n, which may be negative, to the queued bytes.
func (o *outbox) hold(n int) {
	o.bytes += n
	o.quota.all.Add(int64(n))
	o.quota.client.Add(int64(n))
}

// room returns the response that the next item goes into: the last one, or a new one if
// that is full.
func (o *outbox) room(size, items, results int) *response {
	if n := len(o.waiting); n > 0 {
		r := &o.waiting[n-1]
		if r.items+items <= wire.MaxItems && len(r.data)+size <= responseBytes && r.results+results <= wire.MaxRequests {
			return r
		}
		o.usual = len(r.data)
	}

	o.waiting = append(o.waiting, response{data: make([]byte, 0, max(size, min(o.usual, maxSpareBytes)))})
	return &o.waiting[len(o.waiting)-1]
}

// fail ends the stream with err, a gRPC status other than OK.
func (o *outbox) fail(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		o.end(err)
	}
}

// ended releases the queue after the sender has stopped.
func (o *outbox) ended(err error) {
	o.fail(err)

	o.mu.Lock()
	defer o.mu.Unlock()
	o.hold(-o.bytes)
}

// cause returns the reason why the stream must end.
func (o *outbox) cause() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

func (o *outbox) end(err error) {
	o.err = err
	close(o.over)
	o.info = nil
	o.waiting = nil
	o.line = readLine{}
	o.wake.Ring()
}

// take returns all queued messages, each as a list of parts, or the reason why the stream must end. A message counts
// towards the quota until it is passed to release.
func (o *outbox) take() (messages [][][]byte, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for i := range o.waiting {
		messages = append(messages, [][]byte{o.waiting[i].data})
		o.usual = len(o.waiting[i].data)
	}

	// Protobuf merges messages that are concatenated, so the info can go in front of the first response without that
	// being encoded again.
	if o.info != nil {
		first := (&wire.SessionResponse{Info: o.info}).Append(nil)
		if len(messages) == 0 {
			messages = append(messages, nil)
		}
		o.hold(len(first))
		messages[0] = append([][]byte{first}, messages[0]...)
	}

	// The list is reused, and is cleared so that it does not keep the responses in memory once they have been sent.
	o.info = nil
	o.waiting = o.waiting[:0]
	clear(o.waiting[:cap(o.waiting)])
	return messages, o.err
}

// release stops counting a message that was sent.
func (o *outbox) release(message [][]byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, part := range message {
		o.hold(-len(part))
	}
}

// These constants and the functions below are upper bounds on the encoded sizes of items, in bytes.

const (
	readSize    = 112
	voucherSize = 116
)

func blockSize(b *wire.Block) int {
	size := 96
	for i := range b.Results {
		size += 80 + len(b.Results[i].Value)
	}
	return size
}

func singleSize(x *wire.Single) int { return 192 + len(x.Client) + len(x.Result.Value) }

func refusalSize(r *wire.Refusal) int { return 80 + len(r.Message) }
