//go:build !quick

package command

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha512"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"filippo.io/edwards25519"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

const savedVectorFile = "../../docs/proofs.json"

type savedVectors struct {
	Configs []string      `json:"configs"`
	Cases   []savedVector `json:"cases"`
}

type savedVector struct {
	Name     string `json:"name"`
	Kind     string `json:"kind"`
	Valid    bool   `json:"valid"`
	Config   int    `json:"config"`
	Encoding string `json:"encoding"`
	Text     string `json:"text"`
	Says     string `json:"says,omitempty"`
}

var textEncodings = []string{"utf-8", "utf-16le", "utf-16be"}

func encodeText(text, encoding string) []byte {
	switch units := utf16.Encode([]rune(text)); encoding {
	case "utf-16le":
		return sure(binary.Append(nil, binary.LittleEndian, units))
	case "utf-16be":
		return sure(binary.Append(nil, binary.BigEndian, units))
	}
	return []byte(text)
}

func (v *savedVectors) check(t *testing.T) {
	t.Helper()
	if len(v.Cases) == 0 {
		t.Fatal("there are no vectors")
	}
	file := filepath.Join(t.TempDir(), "pbft.yaml")
	for _, c := range v.Cases {
		sure(0, os.WriteFile(file, []byte(v.Configs[c.Config]), 0o600))
		b := newTestbed(string(encodeText(c.Text, c.Encoding)))
		if code := b.main([]string{"verify", "-", "-c", file}); (code == exitOK) != c.Valid {
			t.Errorf("%s: %s: got exit code %d, but valid is %v: %s", c.Kind, c.Name, code, c.Valid, &b.stderr)
		}
		if !strings.Contains(b.stderr.String(), c.Says) {
			t.Errorf("%s: %s: the error does not say %q: %s", c.Kind, c.Name, c.Says, &b.stderr)
		}
	}
}

func TestThePublishedSavedProofsAreJudgedAsTheySay(t *testing.T) {
	var v savedVectors
	sure(&v, json.Unmarshal(sure(os.ReadFile(savedVectorFile)), &v)).check(t)
}

// twist adds a point of order four to an encoded point.
func twist(encoded []byte) []byte {
	p, small := sure(new(edwards25519.Point).SetBytes(encoded)), sure(new(edwards25519.Point).SetBytes(make([]byte, 32)))
	return p.Add(p, small).Bytes()
}

// craft signs with a chosen nonce, and with chosen encodings of the public key and the point R.
func craft(key ed25519.PrivateKey, public, r []byte, nonce byte, signed []byte) []byte {
	expanded, challenge := sha512.Sum512(key.Seed()), sha512.Sum512(slices.Concat(r, public, signed))
	a := sure(edwards25519.NewScalar().SetBytesWithClamping(expanded[:32]))
	k := sure(edwards25519.NewScalar().SetUniformBytes(challenge[:]))
	s := sure(edwards25519.NewScalar().SetCanonicalBytes((&[32]byte{nonce})[:]))
	return slices.Concat(r, s.MultiplyAdd(k, a, s).Bytes())
}

type signFunc func(key ed25519.PrivateKey, signed []byte) []byte

// signTwisted makes a signature that satisfies only the cofactored equation.
func signTwisted(key ed25519.PrivateKey, signed []byte) []byte {
	return craft(key, key[32:], twist(edwards25519.NewGeneratorPoint().Bytes()), 1, signed)
}

// signWithR signs with the nonce 0, which is valid if r encodes a point of small order.
func signWithR(first, middle, last byte) signFunc {
	r := slices.Concat([]byte{first}, bytes.Repeat([]byte{middle}, 30), []byte{last})
	return func(key ed25519.PrivateKey, signed []byte) []byte { return craft(key, key[32:], r, 0, signed) }
}

func signUnreduced(key ed25519.PrivateKey, signed []byte) []byte {
	order, _ := new(big.Int).SetString("1000000000000000000000000000000014def9dea2f79cd65812631a5cf5d3ed", 16)
	signature := ed25519.Sign(key, signed)
	s := signature[32:]
	slices.Reverse(s)
	slices.Reverse(order.Add(order, new(big.Int).SetBytes(s)).FillBytes(s))
	return signature
}

var oddSignatures = []struct {
	name  string
	valid bool
	sign  signFunc
}{
	{"R of mixed order", true, signTwisted},
	{"R of small order", true, signWithR(0, 0, 0)},
	{"R with an unreduced y", true, signWithR(0xee, 0xff, 0x7f)},
	{"R with a negative zero", true, signWithR(1, 0, 0x80)},
	{"R off the curve", false, signWithR(2, 0, 0)},
	{"an unreduced s", false, signUnreduced},
}

// resignVote signs the first vote of a proof again.
func resignVote(c crypto.ClusterID, m *message.EpochStart, keys []ed25519.PrivateKey, sign signFunc) {
	v := &m.Certificate.Votes[0]
	copy(v.Signature[:], sign(keys[v.Replica], crypto.SignedBytes(c, crypto.TagCheckpoint, v.AppendSigned(nil))))
}

// A savedMaker derives saved files from the proofs of a running cluster.
type savedMaker struct {
	savedVectors
	cluster crypto.ClusterID
	keys    []ed25519.PrivateKey // keys holds the founding keys.
}

func (m *savedMaker) useConfig(c config.Config, comment string) {
	c.DataDir = "data" // The temporary directory must not be published.
	m.Configs = append(m.Configs, string(sure(c.YAML()))+comment)
}

func (m *savedMaker) addText(name, kind string, valid bool, encoding, text string) {
	m.Cases = append(m.Cases, savedVector{
		Name: name, Kind: kind, Valid: valid, Config: len(m.Configs) - 1, Encoding: encoding, Text: text,
	})
}

func kindAndText(x proto.Message) (kind, text string) {
	return strings.ToLower(string(proto.MessageName(x).Name())), string(sure(wire.Marshaler{}.Marshal(x)))
}

func (m *savedMaker) add(name string, valid bool, x proto.Message) {
	kind, text := kindAndText(x)
	m.addText(name, kind, valid, "utf-8", text)
}

func (m *savedMaker) signReceipt(x *pbftv1.Receipt, sign signFunc, signers ...uint32) *pbftv1.Receipt {
	r := request.Receipt{
		Epoch: x.GetEpoch(), Client: x.GetClient(), Number: x.GetNumber(), Kind: request.KindOperation, Op: x.GetOp(),
		N: x.GetN(), Result: m.cluster.ValueDigest(x.GetResult()),
	}
	x, signed := proto.CloneOf(x), crypto.SignedBytes(m.cluster, crypto.TagReply, r.Append(nil, m.cluster))
	x.Signatures = nil
	for _, i := range signers {
		x.Signatures = append(x.Signatures, &pbftv1.ReceiptSignature{Replica: i, Signature: sign(m.keys[i], signed)})
	}
	return x
}

func (m *savedMaker) signAnswer(a *pbftv1.Answer, sign signFunc) *pbftv1.Answer {
	a = proto.CloneOf(a)
	s := a.GetSignatures()[0]
	dated := signedanswer.Dated(signedanswer.Statement(m.cluster, a), s.GetN(), s.GetTimeUs())
	s.Signature = sign(m.keys[s.GetReplica()], crypto.SignedBytes(m.cluster, signedanswer.Tag, dated))
	return a
}

// framings adds the ways in which a document of epoch 0 may be written.
func (m *savedMaker) framings(x proto.Message) {
	kind, text := kindAndText(x)
	for _, encoding := range textEncodings {
		m.addText(encoding, kind, true, encoding, text+"\r\n")
		m.addText(encoding+" with a byte-order mark", kind, true, encoding, "\ufeff"+text+"\r\n")
	}
	m.addText("a whole response in UTF-16", kind, true, "utf-16le", fmt.Sprintf("\ufeff{\"n\":1,%q:%s}", kind, text))
	id, other := m.cluster[:], map[string]string{"answer": "receipt", "receipt": "answer"}[kind]
	for _, c := range []struct {
		name     string
		valid    bool
		old, new string
	}{
		{"a response with a null field", true, `.+`, fmt.Sprintf(`{%q:null,%q:$0}`, other, kind)},
		{"several lines", true, `,`, ",\r\n\t"},
		{"a name in camel case", true, `cluster_id`, `clusterId`},
		{"a name with an escape", true, `"op"`, `"\u006fp"`},
		{"a name in capitals", false, `"epoch"`, `"Epoch"`},
		{"an unknown field", false, `^{`, `{"amount":500,`},
		{"an unknown field in a signature", false, `{"replica"`, `{"by":"north","replica"`},
		{"two results", false, `^{`, `{"result":"NTAw",`},
		{"a field under both its names", false, `^{`, `{"clusterId":null,`},
		{"null for zero", true, `"epoch":0`, `"epoch":null`},
		{"false for zero", false, `"epoch":0`, `"epoch":false`},
		{"quoted numbers", true, `:(\d+)`, `:"$1"`},
		{"a leading zero", false, `"epoch":0`, `"epoch":"00"`},
		{"floating-point numbers", true, `:(\d+)`, `:$1.0`},
		{"an exponent", true, `"n":(\d)`, `"n":0.${1}E+1`},
		{"a tiny fraction", false, `"n":\d+`, `$0.00000000000000000001`},
		{"an enum as a number", true, `"[A-Z_]+(READ|OPERATION)"`, `1`},
		{"an enum as a quoted number", false, `"[A-Z_]+(READ|OPERATION)"`, `"1"`},
		{"base64 without padding", true, `=`, ``},
		{"base64 with too much padding", false, `="`, `=="`},
		{"base64 for URLs", true, `_id":"[^"]+`, `_id":"` + base64.URLEncoding.EncodeToString(id)},
		{"base64 with a line break", true, `"op":"....`, `$0\r\n`},
		{"base64 with a space", false, `"op":"....`, `$0 `},
		{"an empty chain", true, `^{`, `{"chain":"AAAAAA==",`},
		{"a chain of one byte", false, `^{`, `{"chain":"AA==",`},
		{"a chain with an empty proof", true, `^{`, `{"chain":"AAAAAQAAAAA=",`},
		{"further signatures that are invalid", true, `\[`, `[{},{"replica":3},{"replica":4294967295},`},
		{"a stranger's signature that is not base64", false, `\[`, `[{"replica":9,"signature":"?"},`},
		{"a signer beyond 32 bits", false, `\[`, `[{"replica":4294967296},`},
		{"further signatures with odd dates", kind == "answer", `\[`, `[{"time_us":-1},{"n":18446744073709551615},`},
		{"a null signature", false, `\[`, `[null,`},
		{"too many signatures", false, `\[`, `[` + strings.Repeat(`{},`, 64)},
	} {
		m.addText(c.name, kind, c.valid, "utf-8", regexp.MustCompile(c.old).ReplaceAllString(text, c.new))
	}
}

// wrappings adds what may happen to a document on its way to an auditor. other is a genuine one of the other kind.
func (m *savedMaker) wrappings(x, other proto.Message) {
	kind, text := kindAndText(x)
	otherKind, otherText := kindAndText(other)
	beside := func(fields string) string { return fmt.Sprintf(`{%s,%q:%s}`, fields, kind, text) }
	nested := func(depth int) string { return `"note":` + strings.Repeat("[", depth) + strings.Repeat("]", depth) }

	const damaged, several, repeated = "not valid JSON", "more than one receipt or answer", "more than one field named"
	const noProof = "holds no receipt or answer"
	for _, c := range []struct{ name, says, text string }{
		{"a note about a client", "", beside(`"client":"ACME Ltd"`)},
		{"a note about a nonce", "", beside(`"nonce":"n-481"`)},
		{"a note that names a subject", "", beside(`"subject":"SUBJECT_DATED_RECEIPT"`)},
		{"a text under the other kind's name", "", beside(fmt.Sprintf(`%q:"R-481"`, otherKind))},
		{"a note with a field of the same name", "", beside(fmt.Sprintf(`"note":{%q:{}}`, kind))},
		{"a note with a huge number", "", beside(`"note":1e999`)},
		{"a note with many values", "", beside(`"note":"` + strings.Repeat(",", 4096) + `"`)},
		{"a note at the greatest depth", "", beside(nested(31))},
		{"a wrapper in capitals", "", fmt.Sprintf(`{%q:%s}`, strings.ToUpper(kind), text)},

		{"an empty file", damaged, ""},
		{"cut short", damaged, text[:len(text)/2]},
		{"wrapped by a mail program", damaged, text[:30] + "\r\n" + text[30:]},
		{"followed by a mail's signature", damaged, text + "\n-- \nAlice\n"},
		{"twice, on separate lines", damaged, text + "\n" + text + "\n"},
		{"a note that is not a number", damaged, beside(`"note":NaN`)},

		{"beside the other kind", several, beside(fmt.Sprintf(`%q:%s`, otherKind, otherText))},
		{"also in capitals", several, beside(fmt.Sprintf(`%q:%s`, strings.ToUpper(kind), text))},
		{"twice under one name", repeated, beside(fmt.Sprintf(`%q:%s`, kind, text))},
		{"after a null of the same name", repeated, beside(fmt.Sprintf(`%q:null`, kind))},
		{"a repeated note", repeated, beside(`"note":1,"n\u006fte":2`)},
		{"notes whose names differ only in lone surrogates", repeated, beside(`"\ud800":1,"\ud801":2`)},
		{"a repeated name within a note", repeated, beside(`"note":[{"a":1,"a":2}]`)},
		{"a note that is too deep", "nested more than 32 deep", beside(nested(32))},

		{"under another name", noProof, `{"invoice":481,"proof":` + text + `}`},
		{"a response in a response", noProof, fmt.Sprintf(`{%[1]q:{%[1]q:%[2]s}}`, kind, text)},
		{"in a list", noProof, "[" + text + "]"},
		{"an error in its place", noProof, `{"code":5,"message":"not found"}`},
	} {
		m.addText(c.name, kind, c.says == "", "utf-8", c.text)
		m.Cases[len(m.Cases)-1].Says = c.says
	}
}

// dated adds a dated receipt, which only the command accepts.
func (m *savedMaker) dated(a *pbftv1.Answer) {
	_, text := kindAndText(a)
	m.addText("on its own", "dated", true, "utf-8", text)
	m.addText("with a note", "dated", true, "utf-8", `{"client":"ACME Ltd","receipt":`+text+`}`)
	m.addText("an enum as a number", "dated", true, "utf-8", strings.Replace(text, `"SUBJECT_DATED_RECEIPT"`, "13", 1))
}

// chains adds variants of an answer that depends on the only proof in its chain, and of a receipt that does not.
func (m *savedMaker) chains(a *pbftv1.Answer, r *pbftv1.Receipt) {
	type P = *message.EpochStart
	genuine := a.GetChain()
	proof := func(change func(P)) P {
		p := sure(epochproof.ReadChain(new(crypto.NewReader(genuine))))[0]
		change(p)
		return p
	}
	add := func(name string, valid bool, chain ...P) {
		a.Chain = epochproof.Chain(chain).Append(nil)
		m.add(name, valid, a)
	}
	original := func(change func([]config.Value) []config.Value) P {
		return proof(func(p P) { p.File = config.EncodeValues(change(sure(config.DecodeValues(p.File)))) })
	}
	for _, s := range oddSignatures {
		add("a vote with "+s.name, s.valid, proof(func(p P) { resignVote(m.cluster, p, m.keys, s.sign) }))
	}
	good, forged := proof(func(P) {}), proof(func(p P) { p.Certificate.Votes[0].Signature[40]++ })
	add("a forged proof", false, forged)
	add("a forged proof before the genuine one", true, forged, good)
	add("a repeated proof", true, good, good)
	add("a damaged proof of a later epoch", true, proof(func(p P) { p.Epoch.Number = 1 << 60 }), good)
	add("votes out of order", false, proof(func(p P) { slices.Reverse(p.Certificate.Votes) }))
	add("an invalid port, which nobody signs", true, original(func(all []config.Value) []config.Value {
		all[slices.IndexFunc(all, func(v config.Value) bool { return v.Name == "nodes[0].port" })].Value = "none"
		return all
	}))
	add("the address of a replica that never existed", false, original(func(all []config.Value) []config.Value {
		return append(all, config.Value{Name: "nodes[9].host", Value: "127.0.0.1"})
	}))
	r.Chain = epochproof.Chain{forged}.Append(nil)
	m.add("a forged proof that is not needed", true, r)
	r.Chain = append(slices.Clone(genuine), 0)
	m.add("a chain with a trailing byte", false, r)
	r.Chain = genuine[:100]
	m.add("a chain that is cut short", false, r)
}

// oddFiles adds documents of epoch 0 under other files than the founding one.
func (m *savedMaker) oddFiles(c config.Config, a *pbftv1.Answer, r *pbftv1.Receipt) {
	c.Epoch, c.Nodes = 5, slices.Clone(c.Nodes)
	m.useConfig(c, "")
	m.add("a file of a later epoch with the same keys", true, a)
	for i := range 3 {
		m.keys = append(m.keys, ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i)}, ed25519.SeedSize)))
		node := c.Nodes[0]
		node.Host, node.Key = fmt.Sprint("127.0.0.", 2+i), crypto.FormatPublicKey(keys.Public(m.keys[4+i]))
		c.Nodes = append(c.Nodes, node)
	}
	m.useConfig(c, "# no vote yet: "+c.Nodes[6].Key+"\n")
	m.add("two of six voters", false, m.signReceipt(r, ed25519.Sign, 0, 1))
	m.add("two of six voters, and the newcomer", true, m.signReceipt(r, ed25519.Sign, 0, 1, 6))
	for i, key := range m.keys {
		c.Nodes[i].Key = crypto.FormatPublicKey(twist(key[32:]))
	}
	m.useConfig(c, "")
	m.add("keys of mixed order", true, m.signReceipt(r, func(key ed25519.PrivateKey, signed []byte) []byte {
		return craft(key, twist(key[32:]), edwards25519.NewGeneratorPoint().Bytes(), 1, signed)
	}, 0, 1, 2))
}

func TestSavedProofsAreJudgedByOneSetOfRules(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "ckpt_interval: 8", "rules_version: 4")
		r.want(t, exitOK, r.grantAlice(t), "submit", "--number", "1", "put bob 5")
		m, founding := savedMaker{cluster: r.Config.ClusterID}, *sure(config.Parse("pbft.yaml", sure(os.ReadFile(r.file))))
		for _, file := range r.Keys {
			m.keys = append(m.keys, sure(keys.ReadKey(file)))
		}
		ask := func(subject pbftv1.Subject, op string) *pbftv1.ProveResponse {
			return sure(pbftv1.NewClusterServiceClient(r.Conn(3)).Prove(t.Context(), question(subject, op)))
		}
		askBoth := func() (*pbftv1.Answer, *pbftv1.Receipt) {
			receipt := ask(pbftv1.Subject_SUBJECT_RECEIPT, "alice").GetReceipt()
			return ask(pbftv1.Subject_SUBJECT_READ, "get bob").GetAnswer(), m.signReceipt(receipt, ed25519.Sign, 2, 3)
		}
		answer, receipt := askBoth()
		m.useConfig(founding, "")
		m.framings(answer)
		m.framings(receipt)
		m.wrappings(answer, receipt)
		m.wrappings(receipt, answer)
		m.dated(ask(pbftv1.Subject_SUBJECT_DATED_RECEIPT, "alice").GetAnswer())
		for _, s := range oddSignatures {
			m.add("a signature with "+s.name, s.valid, m.signAnswer(answer, s.sign))
			m.add("signatures with "+s.name, s.valid, m.signReceipt(receipt, s.sign, 0, 1))
		}
		m.add("a client's progress", true, ask(pbftv1.Subject_SUBJECT_PROGRESS, "alice").GetAnswer())
		op := signedanswer.OutcomeQuery{Client: "alice", Number: 1}.Op()
		outcome := ask(pbftv1.Subject_SUBJECT_OUTCOME, string(op)).GetAnswer()
		m.add("an outcome", true, outcome)
		outcome.Signatures = outcome.GetSignatures()[:1]
		m.add("an outcome with one signature", false, outcome)
		keyFile(t, r.Keys[1]+".next")
		r.want(t, exitOK, "member", "key", "1")
		m.chains(askBoth())
		m.oddFiles(founding, answer, receipt)
		m.check(t)
		if *updateVectors {
			sure(0, os.WriteFile(savedVectorFile, append(sure(json.MarshalIndent(m.savedVectors, "", " ")), '\n'), 0o600))
		}
	})
}
