package replica_test

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/replica"
)

// A keyedSample is an archive with the files of a cluster with keys. testdata/released/README.md
// describes each one.
type keyedSample struct {
	archive    string
	checkpoint uint64 // checkpoint is the stable checkpoint, which follows all requests with receipts.
	receipts   []sampleReceipt
	retired    string // retired is a client id that alice has retired, or empty.
}

// A sampleReceipt names a receipt in an archive, and the result that it proves.
type sampleReceipt struct{ name, result string }

// In each sample, the replica with index newcomer was added later. It began with the state after
// batch newcomerJoinedAfter, or after a later one that precedes all receipts.
const newcomer, newcomerJoinedAfter = 4, 20

// keyedCheckpoint is the stable checkpoint in keyed.tgz.
const keyedCheckpoint = 68

// The replicas replay a grant and several refusals, and must arrive at the state that the release
// certified.
func TestAReleasedClusterWithKeysGoesOn(t *testing.T) {
	t.Parallel()
	sample := keyedSample{archive: "keyed.tgz", checkpoint: keyedCheckpoint, receipts: []sampleReceipt{
		{"add-replica", "epoch 1 begins after batch 20"},
		{"remove-replica", "epoch 3 begins after batch 60"},
		{"grant", "granted"},
		{"put-colour", "OK"},
		{"refused-revoke", `ERROR nothing is granted to "nobody"`},
		{"refused-client-window", "ERROR client_window is 1024 and cannot change, since the state depends on it"},
		{"refused-interval", `ERROR agreed values: ckpt_interval: is "0", allowed is a whole number from 1 to 4096`},
		{"refused-put", "ERROR put needs a value: put K V"},
	}}
	testport.Simulate(t, func(t *testing.T) { testKeyedCluster(t, sample) })
}

// The replicas replay proposals, approvals and a withdrawal under version 1 of the rules. One replica was stopped
// gracefully, and starts from its record of effects instead.
func TestAClusterOfRulesVersion1GoesOn(t *testing.T) {
	t.Parallel()
	sample := keyedSample{archive: "version1.tgz", checkpoint: 92, receipts: []sampleReceipt{
		{"put-colour", "OK"},
		{"refused-put", "ERROR put needs a value: put K V"},
	}}
	testport.Simulate(t, func(t *testing.T) { testKeyedCluster(t, sample) })
}

// The replicas also replay the retirement of a client id, which the backup also records.
func TestAClusterOfRulesVersion2GoesOn(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	sample := keyedSample{archive: "version2.tgz", checkpoint: 92, retired: "alice/old", receipts: []sampleReceipt{
		{"put-colour", "OK"},
		{"refused-put", "ERROR put needs a value: put K V"},
	}}
	testport.Simulate(t, func(t *testing.T) { testKeyedCluster(t, sample) })
}

// checkRetired checks that all numbers of one of alice's client ids are closed.
func (c *keyedCluster) checkRetired(id string) {
	c.t.Helper()
	c.call("alice", c.members[0], func(conn *grpc.ClientConn) error {
		query := &pbftv1.GetClientInfoRequest{Client: id}
		info, err := pbftv1.NewClientServiceClient(conn).GetClientInfo(c.t.Context(), query)
		if err == nil && info.GetLow() <= request.MaxNumber {
			return fmt.Errorf("the retired id %s can use the numbers from %d on", id, info.GetLow())
		}
		return err
	})
}

func testKeyedCluster(t *testing.T, sample keyedSample) {
	c := unpackKeyedCluster(t, sample.archive)
	c.verifyBackup(sample.checkpoint)
	var receipts []*pbftv1.Receipt
	for _, r := range sample.receipts {
		receipts = append(receipts, c.verifyReceipt(r.name, r.result))
	}

	c.start()
	c.awaitCheckpoint(sample.checkpoint)
	c.checkAnswers(receipts)
	c.submit(4, "cas colour green blue", "OK")

	c.stop()
	c.start()
	c.submit(5, "get colour", "blue")
	c.submit(6, "get city", "Basel")
	c.submit(7, "put city Bern", "OK")
	c.awaitCheckpoint(sample.checkpoint + uint64(c.current.CheckpointInterval))
	c.checkAnswers(receipts)
	if sample.retired != "" {
		c.checkRetired(sample.retired)
	}
}

// keyedCluster is the cluster in a keyedSample. The test speaks plain gRPC to it, because
// pbftclient would follow the addresses in the replicated settings.
type keyedCluster struct {
	t            *testing.T
	dir          string
	current      *config.Config
	members      []int
	public, peer []string // the addresses in this test, by index

	stop func() // stops the replicas that start has started
}

func unpackKeyedCluster(t *testing.T, archive string) *keyedCluster {
	data := unpack(t, filepath.Join("testdata", "released", archive))
	c := &keyedCluster{t: t, dir: filepath.Dir(data), members: []int{1, 2, 3, 4}}
	c.current = c.load("current.yaml")
	for range c.current.Nodes {
		c.public = append(c.public, testport.Addr(testport.Reserve(t)))
		c.peer = append(c.peer, testport.Addr(testport.Reserve(t)))
	}
	return c
}

func (c *keyedCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *keyedCluster) load(name string) *config.Config {
	cfg, err := config.Load(filepath.Join(c.dir, name))
	c.must(err)
	cfg.DataDir = filepath.Join(c.dir, "data")
	return cfg
}

func (c *keyedCluster) privateKey(client string) ed25519.PrivateKey {
	key, err := keys.ReadKey(filepath.Join(c.dir, client+".pem"))
	c.must(err)
	return key
}

func (c *keyedCluster) replicaKey(i int) crypto.PublicKey {
	key, err := crypto.ParsePublicKey(c.current.Nodes[i].Key)
	c.must(err)
	return key
}

// start starts every replica with the file that it had in the release.
func (c *keyedCluster) start() {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	c.stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(c.stop)
	logger := slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	for _, i := range c.members {
		file := "pbft.yaml"
		if i == newcomer {
			file = "joining.yaml"
		}
		r, err := replica.New(replica.Options{
			Config: c.load(file), Index: i, Logger: logger.With("replica", i),
			KeyFile:        filepath.Join(c.dir, fmt.Sprintf("replica-%d.pem", i)),
			PublicListener: testport.ListenOn(c.t, c.public[i]),
			PeerListener:   testport.ListenOn(c.t, c.peer[i]),
			PeerAddrs:      c.peer,
		})
		c.must(err)
		running.Go(func() {
			if err := r.Run(ctx); err != nil {
				c.t.Errorf("replica %d: %v", i, err)
			}
		})
	}
}

// call connects to replica i as a client, and repeats f until the replica is available.
func (c *keyedCluster) call(client string, i int, f func(*grpc.ClientConn) error) {
	c.t.Helper()
	own, err := keys.ClientCertificate(c.privateKey(client), client)
	c.must(err)
	channel := keys.Pinned(c.replicaKey(i))
	channel.Certificates = []tls.Certificate{own}
	conn, err := grpc.NewClient("passthrough:///"+c.public[i],
		grpc.WithTransportCredentials(credentials.NewTLS(channel)), grpc.WithContextDialer(testport.Dial))
	c.must(err)
	defer conn.Close()
	for err = f(conn); isTemporary(err) && !c.t.Failed(); err = f(conn) {
		time.Sleep(50 * time.Millisecond)
	}
	c.must(err)
}

// isTemporary reports whether a replica is not ready yet, or is limiting the rate of receipts.
func isTemporary(err error) bool {
	return status.Code(err) == codes.Unavailable || status.Code(err) == codes.ResourceExhausted
}

// awaitCheckpoint waits until every replica has executed batch n and has a stable checkpoint
// there or later. It fails the test if a replica finds that its state is not the certified one.
func (c *keyedCluster) awaitCheckpoint(n uint64) {
	c.t.Helper()
	for _, i := range c.members {
		c.call(request.AdminClient, i, func(conn *grpc.ClientConn) error {
			s, err := pbftv1.NewAdminServiceClient(conn).GetStatus(c.t.Context(), &pbftv1.GetStatusRequest{})
			if err != nil {
				return err
			}
			for _, counter := range s.GetCounters() {
				if name := counter.GetName(); (name == "diverged" || name == "states_installed") && counter.GetValue() > 0 {
					return fmt.Errorf("replica %d did not arrive at the certified state by itself: %v", i, counter)
				}
			}
			if s.GetLastExecuted() < n || s.GetLowWatermark() < n {
				return status.Error(codes.Unavailable, "the checkpoint is not stable yet")
			}
			return nil
		})
	}
}

// checkAnswers checks that every replica still gives the answers in the receipts.
func (c *keyedCluster) checkAnswers(receipts []*pbftv1.Receipt) {
	c.t.Helper()
	for _, i := range c.members {
		for _, old := range receipts {
			if i == newcomer && old.GetN() <= newcomerJoinedAfter {
				continue // A receipt needs the batch, which this replica never had.
			}
			c.call(old.GetClient(), i, func(conn *grpc.ClientConn) error {
				ask := &pbftv1.GetReceiptRequest{Client: old.GetClient(), Number: old.GetNumber()}
				answer, err := pbftv1.NewReceiptServiceClient(conn).GetReceipt(c.t.Context(), ask)
				if got := answer.GetReceipt().GetResult(); err == nil && string(got) != string(old.GetResult()) {
					return fmt.Errorf("replica %d answers %q, but the release answered %q", i, got, old.GetResult())
				}
				return err
			})
		}
	}
}

// submit submits an operation as alice, whose grant is in the replayed part of the log.
func (c *keyedCluster) submit(number uint64, op, want string) {
	c.t.Helper()
	id := c.current.ClusterID
	g := request.Group{Client: "alice", Session: request.SessionOfData(id, []byte(op)), Requests: []request.Request{
		{Number: number, Kind: request.KindOperation, Op: []byte(op), ClientTime: request.NoClientTime},
	}}
	signature := request.SignGroup(crypto.NewSigner(c.privateKey("alice")), id, g.AppendSigned(nil))
	c.call("alice", c.members[0], func(conn *grpc.ClientConn) error {
		answer, err := pbftv1.NewClientServiceClient(conn).Submit(c.t.Context(), &pbftv1.SubmitRequest{
			Client: "alice", Number: number, Op: []byte(op), Signature: signature[:],
		})
		if err == nil && string(answer.GetResult()) != want {
			return fmt.Errorf("%s: got %q, want %q", op, answer.GetResult(), want)
		}
		return err
	})
}

// verifyBackup reads the backup to its end, which verifies it against the replicas' signatures.
func (c *keyedCluster) verifyBackup(checkpoint uint64) {
	f, err := os.Open(filepath.Join(c.dir, "backup.pbft"))
	c.must(err)
	defer func() { _ = f.Close() }()
	r, err := backup.NewReader(f, c.current)
	for err == nil {
		_, err = r.Next()
	}
	if !errors.Is(err, io.EOF) || r.Header.State.N != checkpoint {
		c.t.Fatalf("the backup is not the state after batch %d: %v", checkpoint, err)
	}
}

// verifyReceipt returns a receipt, after checking that its signatures prove the given result.
func (c *keyedCluster) verifyReceipt(name, result string) *pbftv1.Receipt {
	text, err := os.ReadFile(filepath.Join(c.dir, "receipts", name+".json"))
	c.must(err)
	x := &pbftv1.Receipt{}
	c.must(wire.Marshaler{}.Unmarshal(text, x))
	signed := request.Receipt{
		Epoch: x.GetEpoch(), Client: x.GetClient(), Number: x.GetNumber(), Kind: request.Kind(x.GetKind()),
		Op: x.GetOp(), N: x.GetN(), Result: c.current.ClusterID.ValueDigest([]byte(result)),
	}
	keys := make([]crypto.PublicKey, len(c.current.Nodes))
	for _, i := range c.members {
		keys[i] = c.replicaKey(i)
	}
	var signatures []request.ReceiptSignature
	for _, s := range x.GetSignatures() {
		signatures = append(signatures, request.ReceiptSignature{Replica: int(s.GetReplica()), Signature: s.GetSignature()})
	}
	if _, err := signed.Verify(c.current.ClusterID, keys, signatures); err != nil {
		c.t.Fatalf("receipt %s does not prove the result %q: %v", name, result, err)
	}
	return x
}
