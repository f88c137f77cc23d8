package main

import (
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/transport"
	"github.com/pbft-go/pbft/wire"
	"github.com/pbft-go/pbft/wire/protobuf"
)

// This file exceeds the limits on faulty replicas, which the test plays with the keys of its own cluster.

func TestRealProcessesKeepTheirLimitsOnMembers(t *testing.T) {
	longtest.Slow(t)
	l := newLab(t)
	run := func(port string, e excess) { t.Run(e.row, func(t *testing.T) { e.try(t, l, l.ports[port]) }) }
	run("peer0", excess{"turn for proofs", "replica-1", "slowed down", func(x *trial) {
		x.floodsWithProofs(slices.Repeat([]string{x.who}, 12), "replica-2", "eve")
	}})
	p := (&trial{T: t, lab: l}).as("bob", "public0").playPrimary()
	run("public0", excess{"proposal with the wrong key", "bob", `^executed \[0 0 0\]$`, p.proposesUnderAnotherName})
	run("public0", excess{"proposal with an invalid signature", "bob", "^replaced$", p.proposesAForgery})
	run("public0", excess{"signatures of a proposal", "bob", inLog + "the limit of 1024", p.proposesTooManySignatures})
	run("public0", excess{"invalid messages", "bob", inLog + "temporarily banned", p.keepsProposingForgeries})

	// Recording every allocation makes a replica slow, so it runs alone.
	p.Stop()
	for _, name := range append(p.backups, "etcd0", "etcd1", "serve", "ui") {
		l.ports[name].kill()
	}
	l.env = []string{"GODEBUG=memprofilerate=1"}
	l.startReplica(t, 0)
	run("peer0", excess{"signatures of proofs", "eve", `^verified \[4 2 1\]$`, forgesProofs})
}

// forgedProof returns a proof of an epoch whose only flaw is that the signatures after the first few are invalid.
func (x *trial) forgedProof(epoch uint64, valid int) []byte {
	m := message.EpochStart{Epoch: message.Epoch{Number: epoch, Boundary: 16, Config: x.config.Digest(),
		Replicas: slices.Repeat([]message.Incarnation{{Number: message.FirstIncarnation}}, 4)}}
	m.State = message.State{Epoch: epoch - 1, N: 16, ConfigDigest: m.Epoch.Config,
		NextConfigDigest: m.Epoch.ConfigDigest(x.cluster, m.Epoch.Config)}
	for i := range 4 {
		v := message.Checkpoint{Epoch: epoch - 1, Replica: message.ReplicaID(i), Incarnation: message.FirstIncarnation,
			N: 16, Boundary: 16, Digest: message.CheckpointDigest(x.cluster, &m.State)}
		signer := x.signer()
		if i < valid {
			signer = x.as(fmt.Sprint("replica-", i), "").signer()
		}
		v.Signature = signer.Sign(x.cluster, crypto.TagCheckpoint, v.AppendSigned(nil))
		m.Certificate.Votes = append(m.Certificate.Votes, v)
	}
	return m.Append(nil)
}

// verifiedInProofs returns the number of signatures that replica 0 has verified in deliveries of proofs. No metric
// counts them, but each allocates the signed bytes, so a profile that records every allocation has the exact number.
func (x *trial) verifiedInProofs() (n uint64) {
	const samples, locations, functions, texts = 2, 4, 5, 6 // These are fields of pprof's profile.proto.
	_, body, _ := strings.Cut(x.fetch(x.as("", "pprof0").dial(), "/debug/pprof/heap?gc=1"), "\r\n\r\n")
	_, profile := fieldsOf(must(io.ReadAll(must(gzip.NewReader(strings.NewReader(body))))))
	names, frames := map[uint64]string{}, map[uint64]string{}
	for _, b := range profile[functions] {
		function, _ := fieldsOf(b)
		names[function[1]] = string(profile[texts][function[2]])
	}
	for _, b := range profile[locations] {
		location, lines := fieldsOf(b)
		for _, b := range lines[4] {
			line, _ := fieldsOf(b)
			frames[location[1]] += names[line[1]] + "\n"
		}
	}
	for _, b := range profile[samples] {
		_, sample := fieldsOf(b)
		var stack strings.Builder
		for ids := bytes.NewReader(slices.Concat(sample[1]...)); ids.Len() > 0; {
			stack.WriteString(frames[must(binary.ReadUvarint(ids))])
		}
		if s := stack.String(); strings.Contains(s, "(*Checkpoint).AppendSigned\n") &&
			strings.Contains(s, "(*Verifier).Checkpoint\n") && strings.Contains(s, ".ExchangeProofs\n") {
			allocations, _ := binary.Uvarint(sample[2][0])
			n = max(n, allocations)
		}
	}
	return n
}

// fieldsOf returns the integers and the other fields of a protobuf message, by their numbers.
func fieldsOf(b []byte) (integers [16]uint64, others [16][][]byte) {
	for f := protobuf.Read(b); f.Next(); {
		if f.Key&7 == protobuf.Bytes {
			others[f.Key>>3] = append(others[f.Key>>3], f.Data())
		} else {
			integers[f.Key>>3] = f.Num
		}
	}
	return integers, others
}

func forgesProofs(x *trial) {
	for _, name := range []string{"pprof0", "peer0"} {
		testport.Until(x, name+" is open", func() bool {
			c, err := net.Dial("tcp", x.ports[name].addr)
			return err == nil && c.Close() == nil
		})
	}
	testport.Until(x, "the replica has started", func() bool {
		return x.client().Invoke(x.Context(), proofs, new(wire.Raw), new(wire.Raw)) == nil
	})
	var counts []uint64
	var before uint64
	for _, delivery := range []struct{ proofs, valid int }{{1, 3}, {1, 1}, {50, 0}} {
		var in pbftv1.ExchangeProofsRequest
		for i := range uint64(delivery.proofs) {
			in.Proofs = append(in.Proofs, x.forgedProof(x.config.Epoch+1+i, delivery.valid))
		}
		out := must(pbftv1.NewProofServiceClient(x.client()).ExchangeProofs(x.Context(), &in))
		if out.GetEpoch() != x.config.Epoch {
			x.Fatalf("the replica believes a forged proof of epoch %d", out.GetEpoch())
		}
		after := x.verifiedInProofs()
		counts, before = append(counts, after-before), after
	}
	x.concludes("verified ", counts)
}

// A faultyPrimary has the key and the links of a primary, and sends nothing but the proposals that it is given.
type faultyPrimary struct {
	*transport.Transport
	view    uint64
	backups []string // backups names the public ports of the other replicas.
}

func (*faultyPrimary) Receive(message.ReplicaID, uint64, []message.Message, int) {}
func (*faultyPrimary) Connected(message.ReplicaID, bool)                         {}
func (*faultyPrimary) EpochBegan(*message.EpochStart)                            {}

// playPrimary kills the primary, and takes its place. It first moves the lead away from replica 0, which the trials
// observe. That also ends view 0, in which a primary is replaced as soon as it is down.
func (x *trial) playPrimary() *faultyPrimary {
	if x.metric("pbft_view")%4 == 0 {
		output(x.T, x.command("pbft handover"))
	}
	in := x.signed("settled", 0, "")
	for i := range 4 {
		x.as(x.who, fmt.Sprint("public", i)).execute(in)
	}
	p := &faultyPrimary{view: x.metric("pbft_view")}
	o := transport.Options{Config: x.config, Index: int(p.view % 4), Logger: slog.New(slog.DiscardHandler),
		Limits: message.Limits{MaxBatch: x.config.MaxBatch, MaxBatchBytes: x.config.MaxBatchBytes, Signed: true}}
	params := message.Params{Cluster: x.cluster, Epoch: x.config.Epoch, N: 4, ConfigDigest: x.config.Digest(),
		Window: uint64(x.config.Window())}
	for i := range 4 {
		key := x.keys[fmt.Sprint("replica-", i)].PrivateKey.(ed25519.PrivateKey)
		params.Keys = append(params.Keys, crypto.NewSigner(key).Public())
		if i == o.Index {
			o.Key = key
		} else {
			p.backups = append(p.backups, fmt.Sprint("public", i))
		}
	}
	o.Verifier = message.NewVerifier(&params)
	p.Transport = must(transport.New(o, p))
	x.ports[fmt.Sprint("public", o.Index)].kill()
	listener := must(net.Listen("tcp", x.config.Nodes[o.Index].PeerAddr()))
	go func() { _ = p.Serve(listener) }() // A failure leaves the links down, which propose reports.
	p.Start()
	x.Cleanup(p.Stop)
	return p
}

// propose proposes the groups as the next batch, and returns that proposal.
func (p *faultyPrimary) propose(x *trial, groups ...request.Group) *message.PrePrepare {
	testport.Until(x, "the primary has a link to every backup", func() bool {
		return !slices.ContainsFunc(p.Peers(), func(s transport.PeerState) bool { return !s.Connected })
	})
	var views []request.GroupView
	for _, g := range groups {
		views = append(views, must(request.ParseGroup(g.Append(nil))))
	}
	h := message.Header{Epoch: x.config.Epoch, N: x.metric("pbft_last_executed") + 1, WallUS: time.Now().UnixMicro()}
	m := &message.PrePrepare{View: p.view, Batch: message.NewBatch(x.cluster, h, views)}
	p.Broadcast(m)
	return m
}

// proposesUnderAnotherName includes a genuine request, whose execution shows that the batch is otherwise in order.
func (p *faultyPrimary) proposesUnderAnotherName(x *trial) {
	p.propose(x, x.group("carol/stolen", 0, nil), x.group("bob/genuine", 0, nil))
	var executed []int
	for _, name := range p.backups {
		b := x.as(x.who, name)
		testport.Until(x, "the genuine request is executed", func() bool { return len(b.entriesOf("bob/genuine", 1)) == 1 })
		executed = append(executed, len(b.entriesOf("carol/stolen", 1)))
	}
	x.concludes("executed ", executed)
}

func (x *trial) forgedGroup() request.Group {
	g := x.group("bob/forged", 0, nil)
	g.Requests[0].Number++
	return g
}

// proposesAForgery checks the cause of the view change, because a silent primary would be replaced eventually too.
func (p *faultyPrimary) proposesAForgery(x *trial) {
	p.propose(x, x.group("bob/beside", 0, nil), x.forgedGroup())
	var convinced uint64
	for _, name := range p.backups {
		b := x.as(x.who, name)
		testport.Until(x, "the primary is replaced", func() bool {
			replaced := b.metric("pbft_view") > p.view
			if len(b.entriesOf("bob/forged", 1)) > 0 {
				x.Fatalf("%s has executed a request with an invalid signature", name)
			}
			return replaced
		})
		convinced += b.metric(`pbft_view_changes_total{cause="bad_proposal"}`)
	}
	if convinced < 2 { // The third backup may join the others before it has read the proposal.
		x.Fatalf("%d backups left the view because of the proposal, want at least 2", convinced)
	}
	x.execute(x.signed("after", 0, "")) // The cluster still works.
	x.saw("replaced")
}

func (p *faultyPrimary) proposesTooManySignatures(x *trial) {
	p.propose(x, slices.Repeat([]request.Group{x.group("bob/many", 0, nil)}, 1025)...)
}

// keepsProposingForgeries sends twice the limit, because the period in which they are counted may end meanwhile.
func (p *faultyPrimary) keepsProposingForgeries(x *trial) {
	p.Send(0, slices.Repeat([]message.Message{p.propose(x, x.forgedGroup())}, 200)...)
}
