package gateway

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A signerLab is replica 0, whose peers sign whatever it drafts, unless they are told to misbehave.
type signerLab struct {
	*signing
	bareMember
	t      *testing.T
	anchor epochproof.Anchor

	peers  []labPeer
	result byte          // result is the whole of the result, unless batchAt is set.
	work   time.Duration // work is how long replica 0 takes for an answer.

	beforeAnswer func()                          // beforeAnswer, if set, is called whenever a peer is asked.
	batchAt      func(replica, attempt int) byte // batchAt, if set, gives the batch, which is also the result.

	asked     []int          // asked lists the peers that were asked for the last answer.
	questions map[uint64]int // questions numbers the attempts at the last answer.
	named     []uint64       // named lists the batches that those attempts have named.

	mu       sync.Mutex
	exhibits quorum.Set
}

// A labPeer says how a peer answers.
type labPeer struct {
	delay   time.Duration
	dead    bool // dead means that there is no link to the peer.
	refuses bool
	lies    bool // lies means that it signs another result.
	garbles bool // garbles means that it names the right result, but its signature is invalid.
}

// newSignerLab returns a lab with a peer for each delay.
func newSignerLab(t *testing.T, delays ...time.Duration) *signerLab {
	l := &signerLab{t: t, peers: make([]labPeer, 1+len(delays))}
	s := &Server{backend: l, port: idlePort(t, unconfigured{})}
	s.o.Send = l.send
	l.signing = newSigning(s)
	s.signing = l.signing
	l.key.Store(new(l.signer(0)))

	var voters []int
	var cfg config.Config
	for i := range l.peers {
		voters = append(voters, i)
		l.anchor.Keys = append(l.anchor.Keys, l.signer(i).Public())
		cfg.Nodes = append(cfg.Nodes, config.Node{Key: fmt.Sprint(i)})
	}
	s.present.Store(&cfg)
	l.setVoters(voters...)

	for i, delay := range delays {
		l.peers[i+1].delay = delay
	}
	return l
}

func (l *signerLab) signer(i int) crypto.Signer { return crypto.DevelopmentSigner(l.s.cluster, i) }

func (l *signerLab) setVoters(voters ...int) {
	l.anchor.Voters = voters
	l.s.members.Store(&voters)
}

// draft returns a replica's answer.
func (l *signerLab) draft(replica int, q *message.FetchSignature) *Draft {
	if l.questions[q.ID] == 0 {
		l.named = append(l.named, q.Batch)
		l.questions[q.ID] = len(l.named)
	}

	d := &Draft{Anchor: l.anchor}
	result := []byte{l.result}
	if l.batchAt != nil {
		result[0] = l.batchAt(replica, l.questions[q.ID])
		d.N = uint64(result[0])
	}
	if l.peers[replica].lies {
		result = append(result, "a lie"...)
	}

	if subject := pbftv1.Subject(q.Subject); subject == pbftv1.Subject_SUBJECT_RECEIPT {
		d.Receipt = &pbftv1.Receipt{}
		d.Statement = (&request.Receipt{Client: "c", Result: l.s.cluster.ValueDigest(result)}).Append(nil, l.s.cluster)
	} else {
		if subject == pbftv1.Subject_SUBJECT_DATED_RECEIPT {
			result = signedanswer.DatedReceipt{Receipt: &pbftv1.Receipt{Result: result}}.Encode(l.s.cluster)
		}
		d.Answer = &pbftv1.Answer{
			Subject: subject, Result: result, Nonce: q.Nonce[:], VotersDigest: signedanswer.VotersDigest(l.anchor),
		}
		d.Statement = signedanswer.Statement(l.s.cluster, d.Answer)
	}
	return d
}

// Draft implements Backend.
func (l *signerLab) Draft(_ int, q *message.FetchSignature, done func(*Draft)) {
	d := l.draft(0, q)
	time.AfterFunc(l.work, func() { done(d) })
}

func (l *signerLab) send(to int, question message.Message) bool {
	if l.beforeAnswer != nil {
		l.beforeAnswer()
	}
	peer := l.peers[to]
	if peer.dead {
		return false
	}

	q := question.(*message.FetchSignature)
	m := l.signing.sign(new(l.signer(to)), q.ID, l.draft(to, q))
	switch {
	case peer.refuses:
		m = &message.Signature{ID: q.ID}
	case peer.garbles:
		m.Bytes[0]++
	}

	l.asked = append(l.asked, to)
	if peer.delay != forever {
		time.AfterFunc(peer.delay, func() { l.take(to, m) })
	}
	return true
}

// ClientInfo reports the batch from which replica 0 is about to answer.
func (l *signerLab) ClientInfo(context.Context, string) (low, next, executed uint64, err error) {
	return 0, 0, uint64(l.batchAt(0, len(l.named)+1)), nil
}

// KeepExhibit notes who is accused, if the accused's signature and enough others are there.
func (l *signerLab) KeepExhibit(x *pbftv1.Exhibit) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(x.GetAgainst()) >= quorum.NewVoters(l.anchor.Voters...).Quorum() {
		l.exhibits = l.exhibits.With(int(x.GetAccused().GetReplica()))
	}
	return nil
}

// accused waits for all stragglers, and returns the peers against which there is evidence.
func (l *signerLab) accused() quorum.Set {
	time.Sleep(2 * stragglerWait)

	l.mu.Lock()
	defer l.mu.Unlock()
	return l.exhibits
}

func (l *signerLab) forgetQuestions() {
	l.asked = nil
	l.named = nil
	l.questions = map[uint64]int{}
}

// sign has an answer signed in one attempt, and returns how long that took.
func (l *signerLab) sign(subject pbftv1.Subject) time.Duration {
	l.t.Helper()
	l.forgetQuestions()

	began := time.Now()
	d, err := l.gather(l.t.Context(), message.FetchSignature{Subject: int32(subject)}, api.MaxWait)
	if err != nil {
		l.t.Fatal(err)
	}
	l.checkSignatures(d)
	return time.Since(began)
}

// checkSignatures checks that a draft has just enough signatures, and that they are valid ones of different voters.
func (l *signerLab) checkSignatures(d *Draft) {
	l.t.Helper()
	var signers quorum.Set
	check := func(replica uint32, signature []byte, m *message.Signature) {
		tag, signed := signedBytes(d.Receipt != nil, d.Statement, m)
		if crypto.Verify(l.anchor.Keys[replica], l.s.cluster, tag, signed, signature) == nil {
			signers = signers.With(int(replica))
		}
	}
	for _, s := range d.Receipt.GetSignatures() {
		check(s.GetReplica(), s.GetSignature(), nil)
	}
	for _, s := range d.Answer.GetSignatures() {
		check(s.GetReplica(), s.GetSignature(), &message.Signature{N: s.GetN(), TimeUS: s.GetTimeUs()})
	}

	all := len(d.Receipt.GetSignatures()) + len(d.Answer.GetSignatures())
	if valid := quorum.NewVoters(l.anchor.Voters...).Count(signers); valid != all || valid != signaturesNeeded(d) {
		l.t.Fatalf("%d of %d signatures count, but %d are needed", valid, all, signaturesNeeded(d))
	}
}
