// Package founding lets several organisations found a cluster without sharing a secret. Each of them publishes
// a signed description of its replica and its administrator. All of them then assemble the same configuration
// from those descriptions, and compare its fingerprint (docs/founding.md).
package founding

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

const (
	blockType = "PBFT DESCRIPTION"

	// MaxFile is the size limit for a file with descriptions, in bytes. The file may be an entire email.
	MaxFile = 4 << 20

	// maxText is the size limit for one description, in bytes. A typical description is about 2 KB.
	maxText = 8 << 10

	tagDescription    crypto.Tag = "pbft1/description\x00"
	tagFounder        crypto.Tag = "pbft1/founder\x00"
	tagFounders       crypto.Tag = "pbft1/founders\x00"
	tagFounderDigests crypto.Tag = "pbft1/founder-digests\x00"
	tagFingerprint    crypto.Tag = "pbft1/fingerprint\x00"
)

// noCluster stands in for the cluster id in signatures and digests that are made before the cluster exists.
var noCluster crypto.ClusterID

// A Description is what one organisation contributes to a cluster. It holds no secret.
type Description struct {
	Name         string      // Name is the name of the organisation, or empty.
	Node         config.Node // Node has the replica's addresses and its public key.
	Admin        string      // Admin is the public key of the organisation's administrator.
	Nonce        string      // Nonce is a random text that makes the cluster's id new. Old descriptions lack it.
	Certificates keys.Stored
	Source       string // Source says where the description was read from, for error messages.

	// signatures holds the signatures of the replica's key and the administrator's key, in that order. They prove
	// that one party holds both keys and has chosen this address, so that nobody can claim somebody else's key.
	signatures []byte
}

// Describe returns the signed description of a replica and its administrator. Each description has a new nonce, so that
// a cluster with the keys and addresses of an earlier one does not accept what was signed for that one.
func Describe(name string, node config.Node, replica ed25519.PrivateKey, admin keys.Signer) (*Description, error) {
	node, err := CheckAddress(node)
	if err != nil {
		return nil, err
	}
	if keys.Public(replica).Equal(admin.Public()) {
		return nil, errSameKey
	}
	certificates, err := keys.NewCertificates(replica, node.Host)
	if err != nil {
		return nil, err
	}
	node.Key = crypto.FormatPublicKey(keys.Public(replica))
	d := &Description{Name: name, Node: node, Nonce: rand.Text(), Certificates: certificates.Stored()}
	d.Admin = crypto.FormatPublicKey(keys.Public(admin))
	for _, key := range []keys.Signer{replica, admin} {
		signature, err := keys.Sign(context.Background(), key, crypto.SignedBytes(noCluster, tagDescription, d.signed()))
		if err != nil {
			return nil, err
		}
		d.signatures = append(d.signatures, signature...)
	}
	return d, nil
}

var errSameKey = errors.New("the replica and the administrator have the same key, but each needs its own")

// CheckAddress validates a replica's host and ports as the configuration does, and returns them in
// canonical form. A PeerPort of 0 selects the default.
func CheckAddress(n config.Node) (config.Node, error) {
	peer := ""
	if n.PeerPort != 0 {
		peer = fmt.Sprintf(", peer_port: %d", n.PeerPort)
	}
	c, err := config.Parse("", fmt.Appendf(nil, "nodes: [{host: %q, port: %d%s}]", n.Host, n.Port, peer))
	if err != nil {
		return n, errors.New(strings.ReplaceAll(err.Error(), "nodes[0].", ""))
	}
	return c.Nodes[0], nil
}

// fields returns the canonical bytes of the addresses, the keys, the name and the nonce.
func (d *Description) fields() []byte {
	b := crypto.AppendString(nil, d.Node.Host)
	b = crypto.AppendU16(crypto.AppendU16(b, uint16(d.Node.Port)), uint16(d.Node.PeerPort))
	b = crypto.AppendString(crypto.AppendString(b, d.Node.Key), d.Admin)

	// A description that lacks the later fields has the bytes that earlier releases gave it.
	switch {
	case d.Nonce != "":
		return crypto.AppendString(crypto.AppendString(b, d.Name), d.Nonce)
	case d.Name != "":
		return crypto.AppendString(b, d.Name)
	}
	return b
}

func (d *Description) signed() []byte { return append(d.fields(), d.certificates()...) }

func (d *Description) certificates() (der []byte) {
	for _, c := range d.Certificates {
		der = append(der, c.Raw...)
	}
	return der
}

// Text returns the description in the form that is sent to the other organisations. Its lines are short enough
// for email.
func (d *Description) Text() []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "-----BEGIN %s-----\n", blockType)
	if d.Name != "" {
		fmt.Fprintf(&b, "name: %s\n", d.Name)
	}
	fmt.Fprintf(&b, "host: %s\nport: %d\npeer-port: %d\nreplica: %s\nadmin: %s\n",
		d.Node.Host, d.Node.Port, d.Node.PeerPort, d.Node.Key, d.Admin)
	if d.Nonce != "" {
		fmt.Fprintf(&b, "nonce: %s\n", d.Nonce)
	}

	b.WriteString("proof:\n")
	proof := base64.StdEncoding.AppendEncode(nil, slices.Concat(d.signatures, d.certificates()))
	for line := range slices.Chunk(proof, 64) {
		fmt.Fprintf(&b, "%s\n", line)
	}
	fmt.Fprintf(&b, "-----END %s-----\n", blockType)
	return b.Bytes()
}

var (
	// layout matches the text of a description without its white space.
	layout = regexp.MustCompile(`^(?:name:([a-z0-9-]+))?` +
		`host:(.+)port:(\d{1,5})peer-port:(\d{1,5})replica:([^:]+)admin:([^:]+)` +
		`(?:nonce:([A-Z2-7]+))?proof:([^:]+)$`)

	// bareKey matches the beginning of an Ed25519 private key that lacks its BEGIN line.
	bareKey = regexp.MustCompile(`MC4CAQAwBQYDK2Vw|MFECAQEwBQYDK2Vw`)
)

// Read returns the verified descriptions in a file, which may have any other text around them.
func Read(name string, file []byte) ([]*Description, error) {
	if len(file) > MaxFile {
		return nil, fmt.Errorf("%s is larger than the limit of %d bytes: save only the description", name, MaxFile)
	}
	blocks := keys.Blocks(file)
	private := func(b keys.Block) bool { return strings.Contains(b.Type, "PRIVATE KEY") }
	if bareKey.Match(file) || slices.ContainsFunc(blocks, private) {
		return nil, fmt.Errorf("%s contains a private key, which must never leave its owner: if the file was sent, "+
			"its owner must make new keys in an empty directory, and send only what \"pbftd describe\" prints", name)
	}
	blocks = slices.DeleteFunc(blocks, func(b keys.Block) bool { return b.Type != blockType })
	switch {
	case len(blocks) == 0:
		return nil, fmt.Errorf("%s has no line \"-----BEGIN %s-----\": "+
			"save what \"pbftd describe\" prints, as plain text", name, blockType)
	case len(blocks) > config.MaxNodes:
		return nil, fmt.Errorf("%s has %d descriptions, but a cluster has at most %d replicas", name, len(blocks),
			config.MaxNodes)
	}
	var all []*Description
	for i, b := range blocks {
		source := name
		if len(blocks) > 1 {
			source = fmt.Sprintf("%s (description %d)", name, i+1)
		}
		d, err := parse(b)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", source, err)
		}
		d.Source = source
		all = append(all, d)
	}
	return all, nil
}

// Merge returns all without the repeated copies of a description. A mail usually has a text part and an HTML part, and
// may quote the descriptions of others.
func Merge(all []*Description) (merged []*Description) {
	for _, d := range all {
		if !slices.ContainsFunc(merged, func(m *Description) bool { return bytes.Equal(m.signed(), d.signed()) }) {
			merged = append(merged, d)
		}
	}
	return merged
}

// changed returns the error for a description that was altered after its author created it.
func changed(how string) error {
	return fmt.Errorf("the description was edited or damaged, because %s: ask for it again, as an attachment; "+
		"to change an address, its author runs \"pbftd describe\" again", how)
}

func parse(b keys.Block) (*Description, error) {
	if b.Cut {
		return nil, changed("its END line is missing")
	}
	if len(b.Text) > maxText {
		return nil, changed("it is too long")
	}

	m := layout.FindStringSubmatch(b.Text)
	if m == nil {
		return nil, changed("it does not have the lines host, port, peer-port, replica, admin, nonce and proof, " +
			"in this order")
	}
	name := m[1]
	m = m[1:]

	proof, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(m[7], "="))
	if err != nil || len(proof) < 2*crypto.SignatureSize {
		return nil, changed("its proof is incomplete")
	}

	d := &Description{Name: name, Node: config.Node{Host: m[1]}, Nonce: m[6], signatures: proof[:2*crypto.SignatureSize]}
	d.Node.Port, _ = strconv.Atoi(m[2]) // layout admits only digits
	d.Node.PeerPort, _ = strconv.Atoi(m[3])
	if d.Node, err = CheckAddress(d.Node); err != nil {
		return nil, changed(fmt.Sprintf("its address is invalid (%v)", err))
	}
	if d.Certificates, err = x509.ParseCertificates(proof[len(d.signatures):]); err != nil || len(d.Certificates) != 2 {
		return nil, changed("its proof is incomplete")
	}

	replica, err := crypto.ParsePublicKey(m[4])
	if err != nil {
		return nil, fmt.Errorf("the replica's key is %w", err)
	}
	admin, err := crypto.ParsePublicKey(m[5])
	if err != nil {
		return nil, fmt.Errorf("the administrator's key is %w", err)
	}

	d.Node.Key = crypto.FormatPublicKey(replica)
	d.Admin = crypto.FormatPublicKey(admin)
	return d, d.verify(replica, admin)
}

func (d *Description) verify(replica, admin crypto.PublicKey) error {
	if replica.Equal(admin) {
		return errSameKey
	}
	if crypto.Verify(replica, noCluster, tagDescription, d.signed(), d.signatures[:crypto.SignatureSize]) != nil {
		return changed("the signature of the replica's key is not valid")
	}
	if crypto.Verify(admin, noCluster, tagDescription, d.signed(), d.signatures[crypto.SignatureSize:]) != nil {
		return changed("the signature of the administrator's key is not valid")
	}
	return d.Certificates.Check(replica, d.Node.Host)
}
