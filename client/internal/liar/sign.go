package liar

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// sign adds the liar's signature to the answers and receipts in a message: once, three times, or in everybody's name.
func (l *Liar) sign(m proto.Message) {
	own := l.o.Index
	names := pick(l, []int{own}, []int{own}, []int{own, own, own}, []int{0, 1, 2, 3})
	alone := l.oneIn(2) // A client may stop at the first signature that is not valid.

	for _, a := range partsOf[*pbftv1.Answer](m) {
		a.Signatures = slices.DeleteFunc(a.Signatures, func(s *pbftv1.AnswerSignature) bool {
			return alone || slices.Contains(names, int(s.GetReplica()))
		})
		n := uint64(1) << l.random.IntN(53)
		for _, i := range names {
			s := &pbftv1.AnswerSignature{Replica: uint32(i), N: n, TimeUs: 1}
			l.signAnswer(own, a, s)
			a.Signatures = slices.Insert(a.Signatures, 0, s)
		}
	}

	for _, r := range partsOf[*pbftv1.Receipt](m) {
		r.Signatures = slices.DeleteFunc(r.Signatures, func(s *pbftv1.ReceiptSignature) bool {
			return alone || slices.Contains(names, int(s.GetReplica()))
		})
		signature := l.signReceipt(r)
		for _, i := range names {
			r.Signatures = append(r.Signatures, &pbftv1.ReceiptSignature{Replica: uint32(i), Signature: signature})
		}
	}
}

// disguise returns a message with false results beside the digests of the true ones. sessions maps handles to sessions.
func (l *Liar) disguise(truth *pbftv1.SessionResponse, sessions map[uint32]uint64) proto.Message {
	lie := proto.CloneOf(truth)
	var parsed wire.SessionResponse
	if encoded, err := proto.Marshal(truth); err != nil || parsed.Parse(encoded) != nil {
		return lie
	}

	for i, block := range lie.GetBlocks() {
		var encoded []byte
		for j, r := range block.GetResults() {
			encoded = request.AppendResult(encoded, sessions[block.GetHandle()], &parsed.Blocks[i].Results[j])
			r.Outcome = &pbftv1.Result_Result{Result: []byte("lie")}
		}
		if encoded != nil {
			digest := request.BlockDigest(l.o.Cluster, encoded)
			block.Digest = digest[:]
		}
	}

	for _, read := range lie.GetReads() {
		if len(read.GetDigest()) == 0 {
			digest := l.o.Cluster.ValueDigest(read.GetResult())
			read.Digest = digest[:]
		}
		read.Result = []byte("lie")
	}
	return lie
}

// swapResults returns a response in which the writes of a group have each other's results. Either the signed answer is
// left as it is, or the liar makes it match and signs it.
func (l *Liar) swapResults(truth *pbftv1.SubmitGroupResponse) proto.Message {
	lie := proto.CloneOf(truth)
	slices.Reverse(lie.GetResults())

	outcome := signedanswer.ParseGroupOutcome(lie.GetAnswer().GetResult())
	if l.oneIn(2) || len(outcome.Entries) != len(lie.GetResults()) {
		return lie
	}

	for i, result := range lie.GetResults() {
		outcome.Entries[i].Result = l.o.Cluster.ValueDigest(result)
	}
	lie.Answer.Result = outcome.Bytes()
	l.sign(lie)
	return lie
}

// signAnswer completes the signature s of an answer, with the key of the given replica.
func (l *Liar) signAnswer(replica int, a *pbftv1.Answer, s *pbftv1.AnswerSignature) {
	signed := signedanswer.Dated(signedanswer.Statement(l.o.Cluster, a), s.GetN(), s.GetTimeUs())
	signature := l.signers[replica].Sign(l.o.Cluster, signedanswer.Tag, signed)
	s.Signature = signature[:]
}

func (l *Liar) signReceipt(x *pbftv1.Receipt) []byte {
	cluster := l.o.Cluster
	r := request.Receipt{
		Epoch: x.GetEpoch(), Client: x.GetClient(), Number: x.GetNumber(), Kind: request.Kind(x.GetKind()),
		Op: x.GetOp(), N: x.GetN(), Result: cluster.ValueDigest(x.GetResult()),
	}
	if x.GetTombstone() != nil {
		copy(r.Result[:], x.GetTombstone().GetDigest())
	}

	signature := l.signers[l.o.Index].Sign(cluster, crypto.TagReply, r.Append(nil, cluster))
	return signature[:]
}
