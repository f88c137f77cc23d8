package crypto_test

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

var update = flag.Bool("update", false, "rewrite testdata/vectors.json")

const vectorsFile = "testdata/vectors.json"

// hexBytes is a byte string that is encoded in JSON as hexadecimal.
type hexBytes []byte

func (h hexBytes) MarshalText() ([]byte, error) { return []byte(hex.EncodeToString(h)), nil }

func (h *hexBytes) UnmarshalText(text []byte) (err error) {
	*h, err = hex.DecodeString(string(text))
	return err
}

// vectors is the layout of the golden vectors file, which implementations in other languages can use too. Bytes
// are in hexadecimal, and 64-bit numbers are decimal strings, because many JSON parsers would round them.
// Changing any vector means a new version of the wire format.
type vectors struct {
	About           string            `json:"about"`
	ClusterID       hexBytes          `json:"cluster_id"`
	Digests         []digestVector    `json:"digests"`
	Groups          []groupVector     `json:"groups"`
	Blocks          []blockVector     `json:"blocks"`
	Values          []valueVector     `json:"values"`
	NullBatches     []nullVector      `json:"null_batches"`
	MerkleRoots     []merkleVector    `json:"merkle_roots"`
	DevelopmentKeys []signatureVector `json:"development_keys"`
}

// In a digestVector, digest is SHA-256(tag || cluster_id || input).
type digestVector struct {
	Tag    hexBytes `json:"tag"`
	Input  hexBytes `json:"input"`
	Digest hexBytes `json:"digest"`
}

type requestVector struct {
	Number     uint64   `json:"number,string"`
	Kind       uint8    `json:"kind"`
	Op         hexBytes `json:"op"`
	ClientTime hexBytes `json:"client_time"` // 8 bytes, big-endian
	ReplyURL   string   `json:"reply_url"`
}

// In a groupVector, signed is what the client signs, canonical is what the replicas store, and digest is the
// leaf for canonical in a batch's groups_root.
type groupVector struct {
	Name      string          `json:"name"`
	Client    string          `json:"client"`
	Session   uint64          `json:"session,string"`
	Requests  []requestVector `json:"requests"`
	Signature hexBytes        `json:"signature"`
	Origin    uint16          `json:"origin"`
	Signed    hexBytes        `json:"signed"`
	Canonical hexBytes        `json:"canonical"`
	Digest    hexBytes        `json:"digest"`
}

type resultVector struct {
	N         uint64   `json:"n,string"`
	Number    uint64   `json:"number,string"`
	Status    uint8    `json:"status"`
	Value     hexBytes `json:"value,omitempty"`
	Tombstone bool     `json:"tombstone,omitempty"`
	Digest    hexBytes `json:"digest,omitempty"`
	Size      uint64   `json:"size,string,omitempty"`
}

// In a blockVector, list is the canonical list of results, digest is the digest of the block, and leaf is the
// block's leaf in results_root.
type blockVector struct {
	Client  string         `json:"client"`
	Session uint64         `json:"session,string"`
	Results []resultVector `json:"results"`
	List    hexBytes       `json:"list"`
	Digest  hexBytes       `json:"digest"`
	Leaf    hexBytes       `json:"leaf"`
}

// In a valueVector, session is the session that is assigned to a request with this value if it arrives without one.
type valueVector struct {
	Value   hexBytes `json:"value"`
	Digest  hexBytes `json:"digest"`
	Session uint64   `json:"session,string"`
}

type nullVector struct {
	Epoch  uint64   `json:"epoch,string"`
	N      uint64   `json:"n,string"`
	Digest hexBytes `json:"digest"`
}

// In a merkleVector, leaf i of the tree is SHA-256(pbft1/leaf || cluster_id || u64 i).
type merkleVector struct {
	Leaves int        `json:"leaves"`
	Peaks  []hexBytes `json:"peaks"` // roots of the full subtrees, largest first
	Root   hexBytes   `json:"root"`
}

// In a signatureVector, public is the key of a replica in a cluster without key files, and signature covers tag
// || cluster_id || message.
type signatureVector struct {
	Index     int      `json:"index"`
	Public    hexBytes `json:"public"`
	Tag       hexBytes `json:"tag"`
	Message   hexBytes `json:"message"`
	Signature hexBytes `json:"signature"`
}

func makeVectors() vectors {
	v := vectors{
		About: "Golden vectors of package crypto. Bytes are hexadecimal, 64-bit numbers decimal strings. " +
			"vectors_test.go explains every field. A change of a vector is a new version of the wire.",
		ClusterID: crypto.TestCluster[:],
	}
	long := bytes.Repeat([]byte("pbft"), 300) // too long to be hashed on the stack
	digest := func(tag crypto.Tag, input []byte) {
		d := crypto.TestCluster.Hash(tag, input)
		v.Digests = append(v.Digests, digestVector{hexBytes(tag), input, d[:]})
	}
	for _, tag := range crypto.AllTags {
		digest(tag, nil)
		digest(tag, []byte("input"))
	}
	digest(crypto.TagBatch, long)
	for _, g := range vectorGroups() {
		v.Groups = append(v.Groups, makeGroupVector(g))
	}
	for _, b := range vectorBlocks() {
		v.Blocks = append(v.Blocks, makeBlockVector(b))
	}
	for _, value := range [][]byte{{}, []byte("put k v"), long} {
		d := crypto.TestCluster.ValueDigest(value)
		v.Values = append(v.Values, valueVector{value, d[:], request.SessionOfData(crypto.TestCluster, value)})
	}
	for _, n := range [][2]uint64{{0, 1}, {0, 1 << 40}, {3, 1}} {
		d := crypto.TestCluster.NullDigest(n[0], n[1])
		v.NullBatches = append(v.NullBatches, nullVector{n[0], n[1], d[:]})
	}
	for _, leaves := range []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 31, 32, 33, 100} {
		v.MerkleRoots = append(v.MerkleRoots, makeMerkleVector(leaves))
	}
	for _, index := range []int{0, 1, 63} {
		s, message := crypto.DevelopmentSigner(crypto.TestCluster, index), []byte("message")
		sig := s.Sign(crypto.TestCluster, crypto.TagCheckpoint, message)
		v.DevelopmentKeys = append(v.DevelopmentKeys, signatureVector{
			index, hexBytes(s.Public()), hexBytes(crypto.TagCheckpoint), message, sig[:],
		})
	}
	return v
}

type namedGroup struct {
	name string
	request.Group
}

func vectorGroups() []namedGroup {
	return []namedGroup{
		{"smallest", request.Group{
			Client:   "a",
			Requests: []request.Request{{Kind: request.KindOperation, ClientTime: request.NoClientTime}},
		}},
		{"one request by JSON", request.Group{
			Client: "1", Session: request.SessionOfData(crypto.TestCluster, []byte("data")), Origin: 3,
			Requests: []request.Request{{
				Number: 7, Kind: request.KindOperation, Op: []byte("data"),
				ClientTime: 0x41d954fc40200000, // 1700000000.5
				ReplyURL:   []byte("http://localhost:20001/reply"),
			}},
		}},
		{"signed, largest values", request.Group{
			Client: strings.Repeat("ü", 32), Session: 1<<64 - 1, Origin: 1<<16 - 1,
			Signature: bytes.Repeat([]byte{0xa5}, crypto.SignatureSize),
			Requests: []request.Request{
				{Number: 0, Kind: request.KindRead, Op: []byte{0}, ClientTime: 0},
				{Number: 1, Kind: request.KindConfig, Op: []byte{0xff}, ClientTime: 1<<64 - 1},
				{
					Number: request.MaxNumber, Kind: request.KindRejoin, Op: bytes.Repeat([]byte("x"), 300),
					ClientTime: request.NoClientTime,
				},
			},
		}},
	}
}

func makeGroupVector(g namedGroup) groupVector {
	canonical := g.Append(nil)
	leaf := crypto.TestCluster.Hash(crypto.TagGroup, canonical)
	v := groupVector{
		Name: g.name, Client: g.Client, Session: g.Session, Signature: g.Signature, Origin: g.Origin,
		Signed: g.AppendSigned(nil), Canonical: canonical, Digest: leaf[:],
	}
	for _, r := range g.Requests {
		v.Requests = append(v.Requests, requestVector{
			r.Number, uint8(r.Kind), r.Op, crypto.AppendU64(nil, r.ClientTime), string(r.ReplyURL),
		})
	}
	return v
}

type block struct {
	client  string
	session uint64
	results []request.Result
}

func vectorBlocks() []block {
	return []block{
		{"a", 1, []request.Result{{N: 1, Number: 0, Status: request.StatusOK}}},
		{strings.Repeat("ü", 32), 1<<64 - 1, []request.Result{
			{N: 5, Number: 7, Status: request.StatusOK, Value: []byte("41")},
			{N: 0, Number: 3, Status: request.StatusExpired},
			{N: 4, Number: 6, Status: request.StatusRejected},
			{
				N: 1 << 40, Number: request.MaxNumber, Status: request.StatusOK, Tombstone: true,
				Digest: crypto.TestCluster.ValueDigest([]byte("large")), Size: 5,
			},
		}},
	}
}

func makeBlockVector(b block) blockVector {
	v := blockVector{Client: b.client, Session: b.session}
	for i := range b.results {
		r := &b.results[i]
		v.List = request.AppendResult(v.List, b.session, r)
		result := resultVector{
			N: r.N, Number: r.Number, Status: uint8(r.Status), Value: r.Value, Tombstone: r.Tombstone, Size: r.Size,
		}
		if r.Tombstone {
			result.Digest = r.Digest[:]
		}
		v.Results = append(v.Results, result)
	}
	d := request.BlockDigest(crypto.TestCluster, v.List)
	leaf := request.ResultLeaf(crypto.TestCluster, []byte(b.client), b.session, d)
	v.Digest, v.Leaf = d[:], leaf[:]
	return v
}

func makeMerkleVector(leaves int) merkleVector {
	v := merkleVector{Leaves: leaves, Peaks: []hexBytes{}}
	var f crypto.Frontier
	for _, leaf := range crypto.TestLeaves(leaves) {
		f.Append(crypto.TestCluster, leaf)
	}
	for i := range f.Peaks {
		v.Peaks = append(v.Peaks, f.Peaks[i][:])
	}
	root := crypto.TestCluster.MerkleRoot(crypto.TestLeaves(leaves))
	v.Root = root[:]
	return v
}

func TestGoldenVectors(t *testing.T) {
	got, err := json.MarshalIndent(makeVectors(), "", "\t")
	if err != nil {
		t.Fatal(err)
	}
	got = append(got, '\n')
	if *update {
		if err := os.WriteFile(vectorsFile, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(vectorsFile)
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Equal(got, want) {
		return
	}
	gotLines, wantLines := strings.Split(string(got), "\n"), strings.Split(string(want), "\n")
	for i, line := range gotLines {
		if i >= len(wantLines) || line != wantLines[i] {
			t.Fatalf("%s:%d differs from the computed line:\n%s\nThis changes the wire format. If that is intended, run: "+
				"go test ./crypto -run Golden -update", vectorsFile, i+1, line)
		}
	}
	t.Fatalf("%s has %d more lines than the computed vectors", vectorsFile, len(wantLines)-len(gotLines))
}

// The file must be self-consistent: each group's canonical bytes must decode to the fields listed beside them.
func TestGoldenGroupsParse(t *testing.T) {
	file, err := os.ReadFile(vectorsFile)
	if err != nil {
		t.Fatal(err)
	}
	var v vectors
	if err := json.Unmarshal(file, &v); err != nil {
		t.Fatal(err)
	}
	if len(v.Groups) == 0 {
		t.Fatal("the vectors file has no groups")
	}
	for _, want := range v.Groups {
		g, err := request.ParseGroup(want.Canonical)
		if err != nil {
			t.Errorf("%s: %v", want.Name, err)
			continue
		}
		if string(g.Client) != want.Client || g.Session != want.Session || g.Origin != want.Origin ||
			!bytes.Equal(g.Signature, want.Signature) || !bytes.Equal(g.Signed(), want.Signed) {
			t.Errorf("%s: the parsed group %+v differs from the vector", want.Name, g)
		}
		c := g.Cursor()
		for i, w := range want.Requests {
			var r request.Request
			if !c.Next(&r) || r.Number != w.Number || uint8(r.Kind) != w.Kind || !bytes.Equal(r.Op, w.Op) ||
				!bytes.Equal(crypto.AppendU64(nil, r.ClientTime), w.ClientTime) || string(r.ReplyURL) != w.ReplyURL {
				t.Errorf("%s: request %d is %+v, which differs from the vector", want.Name, i, r)
			}
		}
	}
}
