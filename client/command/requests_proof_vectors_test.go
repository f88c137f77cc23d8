//go:build !quick

package command

import (
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

const vectorFile = "../../docs/answers.json"

var updateVectors = flag.Bool("update-vectors", false, "rewrite docs/answers.json and docs/proofs.json")

type vectors struct {
	ClusterID string   `json:"cluster_id"`
	Cases     []vector `json:"cases"`
}

type vector struct {
	Name     string          `json:"name"`
	Valid    bool            `json:"valid"`
	Config   string          `json:"config"`
	Caller   string          `json:"caller"`
	Request  json.RawMessage `json:"request"`
	Response json.RawMessage `json:"response"`
}

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (v *vectors) check(t *testing.T) {
	t.Helper()
	if len(v.Cases) == 0 {
		t.Fatal("there are no vectors")
	}
	for _, c := range v.Cases {
		q, x := &pbftv1.ProveRequest{}, &pbftv1.ProveResponse{}
		sure(q, wire.Marshaler{}.Unmarshal(c.Request, q))
		sure(x, wire.Marshaler{}.Unmarshal(c.Response, x))
		cfg := sure(config.Parse("pbft.yaml", []byte(c.Config)))
		_, err := pbftclient.VerifyAnswer(cfg, x.GetAnswer())
		if x.GetReceipt() != nil {
			_, err = pbftclient.VerifyReceipt(cfg, x.GetReceipt())
		}
		if valid := err == nil && signedanswer.Matches(x, q, c.Caller); valid != c.Valid {
			t.Errorf("%s: valid is %v (%v), want %v", c.Name, valid, err, c.Valid)
		}
	}
}

func TestThePublishedVectorsAreJudgedAsTheySay(t *testing.T) {
	var v vectors
	sure(&v, json.Unmarshal(sure(os.ReadFile(vectorFile)), &v)).check(t)
}

// A vectorMaker derives vectors from the proofs of a running cluster.
type vectorMaker struct {
	vectors
	t      *testing.T
	r      *running
	config string
	keys   []ed25519.PrivateKey
	q      *pbftv1.ProveRequest
	x      *pbftv1.ProveResponse
}

func (m *vectorMaker) add(name string, valid bool, x *pbftv1.ProveResponse) {
	m.Cases = append(m.Cases, vector{
		name, valid, m.config, "alice", sure(wire.Marshaler{}.Marshal(m.q)), sure(wire.Marshaler{}.Marshal(x)),
	})
}

func (m *vectorMaker) ask(name string, subject pbftv1.Subject, op string) {
	m.q = question(subject, op)
	m.x = sure(pbftv1.NewClusterServiceClient(m.r.Conn(3)).Prove(m.t.Context(), m.q))
	m.add(name, true, m.x)
}

// edit adds a variant of the last answer. If there are signers, they sign it anew.
func (m *vectorMaker) edit(name string, valid bool, change func(*pbftv1.Answer), signers ...uint32) {
	a := proto.CloneOf(m.x.GetAnswer())
	if change != nil {
		change(a)
	}
	c, first := crypto.ClusterID(a.GetClusterId()), a.GetSignatures()[0]
	for k, i := range signers {
		s := proto.CloneOf(first)
		dated := signedanswer.Dated(signedanswer.Statement(c, a), s.GetN(), s.GetTimeUs())
		sig := crypto.NewSigner(m.keys[i]).Sign(c, signedanswer.Tag, dated)
		s.Replica, s.Signature = i, sig[:]
		a.Signatures = append(a.Signatures[:k], s)
	}
	m.add(name, valid, &pbftv1.ProveResponse{Answer: a})
}

func (m *vectorMaker) firstEpoch() {
	type A = *pbftv1.Answer
	m.ask("a read", pbftv1.Subject_SUBJECT_READ, "get bob")
	m.edit("a read that names its caller", true, func(a A) { a.Caller = "alice" }, 0, 1, 2)
	m.edit("another caller", false, func(a A) { a.Caller = "bob" }, 0, 1, 2)
	m.edit("another nonce", false, func(a A) { a.Nonce[0]++ }, 0, 1, 2)
	m.edit("another operation", false, func(a A) { a.Op[4]++ }, 0, 1, 2)
	m.edit("another subject", false, func(a A) { a.Subject++ }, 0, 1, 2)
	m.edit("another cluster", false, func(a A) { a.ClusterId[0]++ }, 0, 1, 2)
	m.edit("an altered result", false, func(a A) { a.Result[0]++ })
	m.edit("other voters", false, func(a A) { a.VotersDigest[0]++ }, 0, 1, 2)
	m.edit("an altered batch", false, func(a A) { a.Signatures[0].N++ })
	m.edit("a repeated signer", false, nil, 0, 1, 1)
	m.edit("a read with f+1 signatures, whose result resembles a page", false, func(a A) { a.Result[0] = 0 }, 0, 1)
	m.edit("a signer that claims to be the only voter", false, func(a A) { a.Voters = 1 }, 0)
	m.edit("too few signers for a cluster that has grown", false, func(a A) { a.Epoch, a.Voters = 6, 7 }, 0, 1, 2)
	m.ask("a client's numbers", pbftv1.Subject_SUBJECT_NUMBERS, "alice")
	m.ask("a page of the log", pbftv1.Subject_SUBJECT_LOG, "1.0")
	m.edit("a page with one signature", false, nil, 0)
	m.ask("a page without events", pbftv1.Subject_SUBJECT_EVENTS, "1.0")
	m.edit("a gap", true, func(a A) { a.Result[0] = 1 }, 0, 1, 2)
	m.edit("a gap with f+1 signatures", false, func(a A) { a.Result[0] = 1 }, 0, 1)
	m.ask("nothing new", pbftv1.Subject_SUBJECT_EVENTS, "1000.0")
	m.edit("nothing new, with f+1 signatures", false, nil, 0, 1)
	m.ask("a receipt", pbftv1.Subject_SUBJECT_RECEIPT, "alice")
	m.q.Number++
	m.add("a receipt for another number", false, m.x)
	m.q.Number--
	m.x.Receipt.Signatures[1] = m.x.GetReceipt().GetSignatures()[0]
	m.add("a receipt with a repeated signer", false, m.x)
}

func (m *vectorMaker) laterEpochs() {
	t, r := m.t, m.r
	joiner, retired := filepath.Join(t.TempDir(), "replica-4.pem"), slices.Clone(m.keys)
	r.want(t, exitOK, "member", "add", freeAddr(t), keyFile(t, joiner))
	m.keys = append(m.keys, sure(keys.ReadKey(joiner)))
	m.ask("a read after a replica was added", pbftv1.Subject_SUBJECT_READ, "get bob")
	m.edit("a replica without a vote", false, nil, 0, 1, 4)
	m.edit("a vote that only ZIP 215 accepts", true, func(a *pbftv1.Answer) {
		chain := sure(epochproof.ReadChain(new(crypto.NewReader(a.GetChain()))))
		resignVote(r.Config.ClusterID, chain[0], m.keys, signTwisted)
		a.Chain = chain.Append(nil)
	})
	early := m.x
	r.Join(sure(config.Parse("new.yaml", []byte(r.want(t, exitOK, "member", "list", "--file")))), joiner)
	r.WaitReady(4)
	time.Sleep(time.Second)
	r.want(t, exitOK, "member", "remove", "0")
	r.WaitRemoved(0)
	beforeKey := r.want(t, exitOK, "member", "list", "--file")
	keyFile(t, r.Keys[1]+".next")
	m.keys[1] = sure(keys.ReadKey(r.Keys[1] + ".next"))
	r.want(t, exitOK, "member", "key", "1", "--write")
	m.ask("a receipt after changes of members and keys", pbftv1.Subject_SUBJECT_RECEIPT, "alice")
	m.ask("a read after changes of members and keys", pbftv1.Subject_SUBJECT_READ, "get bob")
	m.edit("a removed replica", false, nil, 0, 2, 3)
	m.edit("new signers without a chain", false, func(a *pbftv1.Answer) { a.Chain = nil }, 1, 3, 4)
	damage := func(name string, change func(epochproof.Chain)) {
		m.edit(name, false, func(a *pbftv1.Answer) {
			chain := sure(epochproof.ReadChain(new(crypto.NewReader(a.GetChain()))))
			change(chain)
			a.Chain = chain.Append(nil)
		}, 1, 3, 4)
	}
	damage("a chain with too few votes", func(c epochproof.Chain) {
		c.Latest().Certificate.Votes = c.Latest().Certificate.Votes[:2]
	})
	damage("a chain with forged votes", func(c epochproof.Chain) {
		votes := c.Latest().Certificate.Votes
		votes[0].Signature, votes[1].Signature = votes[1].Signature, votes[0].Signature
	})
	m.withheldProofs(beforeKey, retired[1])
	m.config = r.want(t, exitOK, "member", "list", "--file")
	m.add("a read under the current file", true, m.x)
	m.x, m.keys = early, retired
	m.edit("a chain that leads back to retired keys", false, nil, 0, 1, 2)
}

// withheldProofs adds answers that have enough signatures under a file in which replica 1 still has its old key.
func (m *vectorMaker) withheldProofs(file string, old ed25519.PrivateKey) {
	withhold := func(a *pbftv1.Answer) { a.Chain = nil }
	m.config = file
	m.edit("a new key whose proof is included", true, nil, 2, 3, 4)
	m.edit("a new key whose proof is withheld", false, withhold, 2, 3, 4)
	m.keys[1] = old
	m.edit("a retired key that completes a quorum while its proof is withheld", false, withhold, 1, 2, 3)
}

func TestProofsFollowChangesOfMembersAndForgeriesAreRefused(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "ckpt_interval: 8")
		r.want(t, exitOK, r.grantAlice(t), "submit", "--number", "1", "put bob 5")
		m := vectorMaker{t: t, r: r, config: string(sure(os.ReadFile(r.file)))}
		m.ClusterID = hex.EncodeToString(r.Config.ClusterID[:])
		for _, file := range r.Keys {
			m.keys = append(m.keys, sure(keys.ReadKey(file)))
		}
		m.firstEpoch()
		m.laterEpochs()
		for i := range m.Cases { // The temporary directory must not be published.
			cfg := sure(config.Parse("pbft.yaml", []byte(m.Cases[i].Config)))
			cfg.DataDir = "data"
			m.Cases[i].Config = string(sure(cfg.YAML()))
		}
		m.check(t)
		if *updateVectors {
			sure(0, os.WriteFile(vectorFile, fmt.Appendf(nil, "%s\n", sure(json.MarshalIndent(m.vectors, "", " "))), 0o600))
		}
	})
}
