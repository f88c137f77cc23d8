package gateway

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/hex"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/auth"
)

// A vector maps the names in one block of test vectors to their values, with white space removed.
type vector map[string]string

func readVectors(t *testing.T) (all []vector) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/reference/signing.md")
	if err != nil {
		t.Fatal(err)
	}
	value := regexp.MustCompile(`(?m)^([a-z ]+):(.*(?:\n .*)*)`)
	for _, block := range regexp.MustCompile("(?s)```text\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		v := vector{}
		for _, m := range value.FindAllStringSubmatch(block[1], -1) {
			v[m[1]] = strings.Join(strings.Fields(m[2]), "")
		}
		all = append(all, v)
	}
	if len(all) != 5 {
		t.Fatalf("docs/reference/signing.md has %d blocks of vectors, want 5", len(all))
	}
	return all
}

func (v vector) bytes(t *testing.T, name string) []byte {
	t.Helper()
	b, err := hex.DecodeString(v[name])
	if err != nil || len(b) == 0 {
		t.Fatalf("%s is %q, want hexadecimal bytes; error: %v", name, v[name], err)
	}
	return b
}

func (v vector) want(t *testing.T, name string, got []byte) {
	t.Helper()
	if want := v.bytes(t, name); !bytes.Equal(got, want) {
		t.Errorf("%s is %x, but the page says %x", name, got, want)
	}
}

func (v vector) message(t *testing.T, name string, m proto.Message) {
	t.Helper()
	if err := protojson.Unmarshal([]byte(v[name]), m); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}

// TestTheVectorsOfTheManualAreWhatAReplicaAccepts passes the messages in docs/reference/signing.md through the code
// that admits requests. That way it also checks what the page says about defaults and sessions.
func TestTheVectorsOfTheManualAreWhatAReplicaAccepts(t *testing.T) {
	vectors := readVectors(t)
	key := ed25519.NewKeyFromSeed(vectors[0].bytes(t, "seed"))
	vectors[0].want(t, "public key", keys.Public(key))
	c, err := config.Parse("sample", []byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	c.ClusterID = crypto.ClusterID(vectors[0].bytes(t, "cluster id"))
	s := startKeyed(t, c, key).server
	check := func(v vector, g *request.GroupView) {
		v.want(t, "signed", crypto.SignedBytes(c.ClusterID, crypto.TagGroup, g.Signed()))
		signature := request.SignGroup(crypto.NewSigner(key), c.ClusterID, g.Signed())
		v.want(t, "signature", signature[:])
	}

	var session uint64
	for _, v := range vectors[1:3] {
		in := &pbftv1.SubmitRequest{}
		v.message(t, "submit", in)
		in.Signature, session = v.bytes(t, "signature"), in.GetSession()
		digest := c.ClusterID.ValueDigest(in.GetOp())
		v.want(t, "digest", digest[:])
		w := &api.Write{SubmitRequest: in}
		r, err := s.port.CheckWrite(w)
		if err != nil {
			t.Fatal(err)
		}
		o, err := (&writeCall{Server: s, w: w, request: r}).newOrder(t.Context(), in, nil)
		if err != nil {
			t.Fatal(err)
		}
		check(v, &o.group)
	}

	group := &pbftv1.Group{}
	vectors[3].message(t, "group", group)
	group.Signature = vectors[3].bytes(t, "signature")
	frame, err := proto.Marshal(&pbftv1.SessionRequest{Groups: []*pbftv1.Group{group}})
	if err != nil {
		t.Fatal(err)
	}
	var in wire.SessionRequest
	if err := in.Parse(frame); err != nil {
		t.Fatal(err)
	}
	g := request.Group{Client: "alice", Session: session, Requests: in.Groups[0].Requests, Signature: group.Signature}
	view, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	check(vectors[3], &view)
}

func TestTheTokenOfTheManualIsWhatAReplicaAccepts(t *testing.T) {
	vectors := readVectors(t)
	key := ed25519.NewKeyFromSeed(vectors[0].bytes(t, "seed"))
	cluster := crypto.ClusterID(vectors[0].bytes(t, "cluster id"))
	v := vectors[4]
	expires, err := strconv.ParseInt(v["expires"], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	if got := keys.MakeToken(key, cluster, v.bytes(t, "replica key"), time.Unix(expires, 0)); got != v["token"] {
		t.Errorf("the token is %s, but the page says %s", got, v["token"])
	}
	raw, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(v["token"], keys.TokenPrefix))
	if err != nil || !ed25519.Verify(keys.Public(key), v.bytes(t, "signed"), raw[len(raw)-ed25519.SignatureSize:]) {
		t.Errorf("the token does not have a signature of the bytes on the page: %v", err)
	}
}

// grantedAuth returns the rights of a cluster in which key belongs to alice, who may submit and read.
func grantedAuth(c *config.Config, key ed25519.PrivateKey) *auth.Auth {
	a := auth.New(c.ClusterID, nil, 1)
	grant := request.Grant{Name: "alice", Rights: request.RightSubmit | request.RightRead, IDs: 16}
	copy(grant.Key[:], keys.Public(key))
	a.Change(1, []request.Grant{grant}, nil)
	return a
}
