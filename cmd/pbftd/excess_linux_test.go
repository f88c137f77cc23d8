package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/wire"
)

func get(path, headers string) string {
	return "GET " + path + " HTTP/1.1\r\nHost: localhost\r\n" + headers + "\r\n"
}

// post returns a request whose body lacks the given number of bytes.
func post(path, headers, body string, missing int) string {
	return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n%s\r\n%s",
		path, len(body)+missing, headers, body)
}

func packed(size int) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	must(z.Write(make([]byte, size)))
	must(0, z.Close())
	return b.String()
}

// sends sends text on each of n connections.
func sends(n int, text string) func(*trial) {
	return func(x *trial) {
		for range n {
			x.send(x.dial(), text)
		}
	}
}

// calls makes n gRPC calls at once.
func calls(n int, method string, in any, options ...grpc.CallOption) func(*trial) {
	return func(x *trial) {
		c := x.client()
		for range n {
			s := must(c.NewStream(x.Context(), &grpc.StreamDesc{ServerStreams: true}, method, options...))
			go func() {
				err := s.SendMsg(in)
				for err == nil {
					err = s.RecvMsg(new(wire.Raw))
				}
				x.saw(err)
			}()
		}
	}
}

// begins opens connections, and begins the same number of gRPC calls on each.
func begins(conns, each int, method string, data []byte) func(*trial) {
	return func(x *trial) {
		for range conns {
			d := x.deaf()
			for range each {
				d.call(method, data)
			}
		}
	}
}

// ignores makes up to n gRPC calls one after another, and reads no response.
func ignores(n int, method string, data []byte) func(*trial) {
	return func(x *trial) {
		d := x.deaf()
		x.repeat(n, func() {
			if d.calls == 200 {
				d = x.deaf()
			}
			d.call(method, data)
			<-d.answered
		})
	}
}

// holdsSockets counts the process's files, because a timeout would close the connections too.
func holdsSockets(n, limit int, text string) func(*trial) {
	return func(x *trial) {
		files := func() int { return len(must(os.ReadDir(x.proc("fd")))) }
		before := files()
		for range n {
			x.send(x.tcp(), text)
		}
		x.fetch(x.dial(), "/none/of/its/paths") // The process has now accepted all of them.
		if held := files() - before; held > (limit+n)/2 {
			x.Errorf("the process holds %d connections, but the limit is %d", held, limit)
		}
		x.saw("bounded")
	}
}

func shakesHands(x *trial) {
	x.takes(950*time.Millisecond, 150, func() { must(0, x.secure(x.tcpFrom(251), x.keys[x.who]).Handshake()) })
}

func showsManyCertificates(x *trial) {
	key := x.keys[x.who]
	key.Certificate = slices.Repeat(key.Certificate, 33*kib/len(key.Certificate[0]))
	x.saw(x.fetch(x.secure(x.tcp(), key), "/healthz"))
}

// deliversProofs sends the requests that take the most memory to decode, and hangs up.
func deliversProofs(x *trial) {
	in := framed(&pbftv1.ExchangeProofsRequest{Proofs: make([][]byte, 250*kib)})
	x.Run("stranger", func(t *testing.T) {
		begins(150, 1, proofs, in)(&trial{T: t, lab: x.lab, port: x.port, who: x.who, want: x.want})
	})
	testport.Until(x, "the calls have ended", func() bool { return !strings.Contains(x.stacks(), "ExchangeProofs") })
	x.saw("nothing is left")
}

// session opens n sessions on a new stream.
func (x *trial) session(
	client string, first uint64, n int, tickets ...*pbftv1.Ticket,
) pbftv1.ClientService_SessionClient {
	s := must(pbftv1.NewClientServiceClient(x.client()).Session(x.Context()))
	opens := make([]*pbftv1.Open, n)
	for i := range opens {
		opens[i] = &pbftv1.Open{Handle: uint32(i), Client: client, Session: first + uint64(i), Tickets: tickets}
	}
	for some := range slices.Chunk(opens, wire.MaxItems/(1+len(tickets))) {
		_ = s.Send(&pbftv1.SessionRequest{Opens: some}) // Recv reports the error.
	}
	return s
}

// settle waits until a stream has handled all that was sent, and returns the number of replies in the meantime.
func (x *trial) settle(s pbftv1.ClientService_SessionClient) (replies int) {
	_ = s.Send(&pbftv1.SessionRequest{Reads: []*pbftv1.ReadQuery{{Handle: 1 << 30, Id: 1}}}) // Recv reports the error.
	for {
		m, err := s.Recv()
		x.saw(fmt.Sprint(m.GetRefusals(), err))
		replies += len(m.GetBlocks()) + len(m.GetSingles())
		if err != nil || len(m.GetReads()) > 0 {
			return replies
		}
	}
}

func opensSessions(streams, each int) func(*trial) {
	return func(x *trial) { x.repeat(streams, func() { x.settle(x.session(x.who, 1, each)) }) }
}

func (x *trial) signed(id string, number uint64, url string) *pbftv1.SubmitRequest {
	return x.signedOp(id, number, url, nil)
}

func (x *trial) signedOp(id string, number uint64, url string, op []byte) *pbftv1.SubmitRequest {
	id = x.who + "/" + id
	g := request.Group{Client: id, Session: request.SessionOfData(x.cluster, op), Requests: []request.Request{
		{Number: number, Kind: request.KindOperation, ClientTime: request.NoClientTime, Op: op, ReplyURL: []byte(url)},
	}}
	sig := request.SignGroup(x.signer(), x.cluster, g.AppendSigned(nil))
	return &pbftv1.SubmitRequest{Client: g.Client, Number: number, Op: op, ReplyUrl: url, Signature: sig[:]}
}

// execute waits until the trial's replica has executed a request. Submit alone waits only for the first f+1 replicas.
func (x *trial) execute(in *pbftv1.SubmitRequest) {
	c := x.client()
	testport.Until(x, "the replica has executed the request", func() bool {
		_, err := pbftv1.NewClientServiceClient(c).Submit(x.Context(), in)
		if err == nil {
			_, err = pbftv1.NewReceiptServiceClient(c).GetReceipt(x.Context(),
				&pbftv1.GetReceiptRequest{Client: in.Client, Number: in.Number})
		}
		if err != nil {
			x.Log("trying again after: ", err)
		}
		return err == nil
	})
}

func sharesASession(x *trial) {
	in, streams := x.signed("shared", 0, ""), make([]pbftv1.ClientService_SessionClient, 65)
	for i := range streams {
		streams[i] = x.session(in.Client, request.SessionOfData(x.cluster, nil), 1)
		x.settle(streams[i])
	}
	group := &pbftv1.Group{Requests: []*pbftv1.Request{{}}, Signature: in.Signature, Alone: true}
	must(0, streams[64].Send(&pbftv1.SessionRequest{Groups: []*pbftv1.Group{group}}))
	for _, s := range streams[1:] {
		testport.Until(x, "the stream has its reply", func() bool { return x.settle(s) > 0 })
	}
	x.saw(fmt.Sprint(64+x.settle(streams[0]), " of 65"))
}

// readsSlowly sends 8n reads, and takes their answers only after a pause, which grows until the replica is fast enough.
func readsSlowly(n int) func(*trial) {
	return func(x *trial) {
		s, pause := x.session(x.who, 1, 1), 250*time.Millisecond
		in := &pbftv1.SessionRequest{Reads: slices.Repeat([]*pbftv1.ReadQuery{{Id: 1 << 63, Op: readLarge}}, n)}
		x.repeat(8, func() {
			for range 8 {
				_ = s.Send(in) // Recv reports the error.
			}
			time.Sleep(pause)
			pause *= 2
			for left := 8 * n; left > 0; {
				m, err := s.Recv()
				if x.saw(err); err != nil {
					return
				}
				left -= len(m.GetReads())
			}
		})
	}
}

func asksForReceipts(x *trial) {
	c, in := x.client(), x.signed("receipt", 0, "")
	x.execute(in)
	x.takes(950*time.Millisecond, 200, func() {
		must(pbftv1.NewReceiptServiceClient(c).GetReceipt(x.Context(), &pbftv1.GetReceiptRequest{Client: in.Client}))
	})
}

func stallsScrapes(x *trial) {
	for range 4 {
		must(io.WriteString(x.dial(), strings.Repeat(get("/metrics", ""), 1000)))
	}
	testport.Until(x, "a scrape is refused", func() bool {
		x.saw(x.fetch(x.dial(), "/metrics"))
		return x.done()
	})
}

func stallsFollowers(x *trial) {
	log := must(pbftv1.NewFollowServiceClient(x.client()).Follow(x.Context(),
		&pbftv1.FollowRequest{Feed: pbftv1.Feed_FEED_LOG, From: &pbftv1.FeedPosition{Batch: 1}}))
	for {
		for _, e := range must(log.Recv()).GetEntries() {
			if len(e.GetOp()) >= largeValue {
				in := &pbftv1.FollowRequest{Feed: pbftv1.Feed_FEED_LOG, From: e.GetPosition()}
				ignores(200, pbftv1.FollowService_Follow_FullMethodName, framed(in))(x)
				return
			}
		}
	}
}

func (x *trial) prepareBackup(c pbftv1.BackupServiceClient) *pbftv1.ReadBackupRequest {
	ready := new(pbftv1.PrepareBackupResponse)
	testport.Until(x, "a checkpoint is stable", func() bool {
		ready = must(c.PrepareBackup(x.Context(), &pbftv1.PrepareBackupRequest{N: ready.GetN()}))
		return ready.GetStable() >= ready.GetN()
	})
	return &pbftv1.ReadBackupRequest{N: ready.GetN()}
}

func stallsBackups(x *trial) {
	c := pbftv1.NewBackupServiceClient(x.client())
	in := x.prepareBackup(c)
	x.repeat(3, func() {
		_, err := must(c.ReadBackup(x.Context(), in)).Recv()
		x.saw(err)
	})
}

func ignoresWebhooks(x *trial) {
	silent := must(net.Listen("tcp", "127.0.0.2:0"))
	defer silent.Close()
	url := "http://" + silent.Addr().String()
	c := pbftv1.NewClientServiceClient(x.client())
	for round := range uint64(6) {
		var all sync.WaitGroup
		for i := range uint64(200) {
			all.Go(func() { _, _ = c.Submit(x.Context(), x.signed("hooks", 200*round+i, url)) })
		}
		all.Wait()
	}
	testport.Until(x, "a webhook is dropped", func() bool { // This replica may be the last to execute the requests.
		x.saw(x.fetch(x.dial(), "/metrics"))
		return x.done()
	})
}

func abandonsRequests(x *trial) {
	x.suspendQuorum()
	x.Cleanup(func() { _ = x.Kill() }) // This spares the cluster from ordering the requests.
	s, r := x.session("7", 1, 1), &pbftv1.Request{Op: make([]byte, largeValue)}
	x.repeat(160, func() {
		r.Number++
		must(0, s.Send(&pbftv1.SessionRequest{Groups: []*pbftv1.Group{{Requests: []*pbftv1.Request{r}}}}))
		x.settle(s)
	})
}

const largeValues, largeValue = 10, 900 * kib

var readLarge = readOf("big0")

func readOf(key string) []byte {
	return (&op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Range, Span: op.Span{Key: []byte(key)}}}).Encode()
}

func storeLargeValues(x *trial) {
	kv := pb.NewKVClient(x.client())
	for i := range largeValues {
		must(kv.Put(x.Context(), &pb.PutRequest{Key: fmt.Append(nil, "big", i), Value: make([]byte, largeValue)}))
	}
}

func nested(levels, width int) *pb.TxnRequest {
	if levels == 1 {
		return new(pb.TxnRequest)
	}
	inner := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: nested(levels-1, width)}}
	return &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{inner}, width)}
}

func sendsKeepAlives(x *trial) {
	x.suspendQuorum()
	ctx, cancel := context.WithTimeout(x.Context(), time.Second)
	defer cancel()
	s, err := pb.NewLeaseClient(x.client()).LeaseKeepAlive(ctx)
	for sent := 0; err == nil; sent++ {
		if sent > 30000 { // Flow control lets about 20,000 through.
			x.Fatal("the proxy keeps reading")
		}
		err = s.Send(&pb.LeaseKeepAliveRequest{ID: -1})
	}
	x.saw("stopped reading")
}

func watch(q *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: q}}
}

func createsWatches(x *trial) {
	s := must(pb.NewWatchClient(x.client()).Watch(x.Context()))
	x.repeat(64, func() {
		must(0, s.Send(watch(&pb.WatchCreateRequest{Key: make([]byte, mib)})))
		x.saw(must(s.Recv()).GetCancelReason())
	})
}

// ignoresEvents leaves more events unread than the proxy has memory, beside a caller that reads them.
func ignoresEvents(x *trial) {
	in := watch(&pb.WatchCreateRequest{Key: []byte("big"), RangeEnd: []byte("bih"), StartRevision: 1})
	ignores(80, pb.Watch_Watch_FullMethodName, framed(in))(x)
	s := must(pb.NewWatchClient(x.client()).Watch(x.Context()))
	must(0, s.Send(in))
	for n := 0; n < largeValues; {
		n += len(must(s.Recv()).GetEvents())
	}
	x.saw("all events")
}

// observesSlowly lets a leader proclaim more than gRPC buffers, and reads that only after a pause.
func observesSlowly(x *trial) {
	const changes = 4
	c, in := x.client(), &pb.PutRequest{Key: []byte("election/leader"), Value: make([]byte, 200*kib)}
	must(pb.NewKVClient(c).Put(x.Context(), in))
	s := must(v3electionpb.NewElectionClient(c).Observe(x.Context(),
		&v3electionpb.LeaderRequest{Name: []byte("election")}))
	must(s.Recv())
	x.repeat(10, func() {
		for range changes {
			must(pb.NewKVClient(c).Put(x.Context(), in))
		}
		time.Sleep(6 * time.Second)
		x.repeat(changes, func() {
			if _, err := s.Recv(); err != nil {
				x.saw(fmt.Sprint("observing ended: ", err))
			}
		})
	})
}

func joinsPages(x *trial) {
	all, in := &pb.RangeRequest{Key: []byte("big"), RangeEnd: []byte("bih")}, nested(2, 3)
	in.Success[0].GetRequestTxn().Success = slices.Repeat(
		[]*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: all}}}, 100)
	_, err := pb.NewKVClient(x.client()).Txn(x.Context(), in)
	x.saw(err)
}

func putOp(q *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: q}}
}

func deletesRepeatedly(x *trial) {
	kv := pb.NewKVClient(x.client())
	for i := range 128 {
		var puts pb.TxnRequest
		for k := range 128 {
			puts.Success = append(puts.Success, putOp(&pb.PutRequest{Key: fmt.Append(nil, "k", i, k)}))
		}
		must(kv.Txn(x.Context(), &puts))
	}
	all := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")},
	}}
	calls(1, txn, &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{all}, 128)})(x)
}

func keepsValues(x *trial) {
	var puts pb.TxnRequest
	for i := range 9 {
		key := fmt.Append(nil, "kept", i)
		must(pb.NewKVClient(x.client()).Put(x.Context(), &pb.PutRequest{Key: key, Value: make([]byte, mib)}))
		puts.Success = append(puts.Success, putOp(&pb.PutRequest{Key: key, IgnoreValue: true}))
	}
	calls(1, txn, &puts)(x)
}
