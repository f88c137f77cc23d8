package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// keyed returns a file for four replicas, using key to get the key of each.
func keyed(key func(i int) string) []byte {
	var b strings.Builder
	b.WriteString("cluster_id: 00000000000000000000000000000000000000000000000000000000000000ff\nnodes:\n")
	for i := range 4 {
		fmt.Fprintf(&b, "  - host: localhost\n    port: %d\n", 30000+i)
		if k := key(i); k != "" {
			fmt.Fprintf(&b, "    key: %s\n", k)
		}
	}
	return []byte(b.String())
}

func testKey(i int) string {
	return crypto.FormatPublicKey(crypto.DevelopmentSigner(crypto.ClusterID{9}, i).Public())
}

func TestKeysAreAgreedValues(t *testing.T) {
	c, err := Parse("keyed", keyed(testKey))
	if err != nil {
		t.Fatal(err)
	}
	if !c.Keyed() || c.Nodes[2].Key != testKey(2) {
		t.Fatalf("the nodes are %+v, want them to have the keys in the file", c.Nodes)
	}
	other, err := Parse("keyed", keyed(func(i int) string { return testKey(i + 1) }))
	if err != nil {
		t.Fatal(err)
	}
	if c.Digest() == other.Digest() || c.ClusterID != other.ClusterID {
		t.Error("different keys must change the digest, but not the cluster id")
	}
	text, err := c.YAML()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := Parse("printed", text); err != nil || again.Digest() != c.Digest() {
		t.Errorf("the printed configuration differs from the original: %v\n%s", err, text)
	}
	agreed := map[string]string{}
	for _, v := range c.Agreed() {
		agreed[v.Name] = v.Value
	}
	if agreed["nodes[3].key"] != testKey(3) {
		t.Errorf("the agreed values are %v, want them to include nodes[3].key", agreed)
	}
	if offline, err := Offline(c.ClusterID, agreed); err != nil || offline.Digest() != c.Digest() {
		t.Errorf("the data directory's configuration differs from the original: %v", err)
	}
}

func TestKeysAreReadAsPeoplePasteThem(t *testing.T) {
	c, err := Parse("keyed", keyed(func(i int) string {
		return "|\n      -----BEGIN PUBLIC KEY-----\n      " + testKey(i) + "\n      -----END PUBLIC KEY-----"
	}))
	if err != nil || c.Nodes[1].Key != testKey(1) {
		t.Errorf("Parse = %+v, %v; want the keys from the PEM blocks", c, err)
	}
}

func TestKeysThatCannotIdentifyAnybodyAreRefused(t *testing.T) {
	const private = "MC4CAQAwBQYDK2VwBCIEIC4RXxH3Yk1b9M7i2bXk8sF8gZ2B4DqZkqWfJkC5aT0Y"
	for _, test := range []struct {
		name, key, want string
	}{
		{"none", "", `keyed:9: nodes[2].key is missing; either all replicas must have a key, or none`},
		{"another replica's key", testKey(0),
			`keyed:11: nodes[2].key is the same as nodes[0].key on line 5; every replica needs a key of its own`},
		{"X25519", "MCowBQYDK2VuAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=",
			"an X25519 key, not an Ed25519 public key"},
		{"small order", "MCowBQYDK2VwAyEAAQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", "of small order"},
		{"private", private, "keyed:11: nodes[2].key is a private key"},
	} {
		_, err := Parse("keyed", keyed(func(i int) string {
			if i == 2 {
				return test.key
			}
			return testKey(i)
		}))
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got error %v, want %q", test.name, err, test.want)
		}
		if err != nil && strings.Contains(err.Error(), private) {
			t.Errorf("the error reveals a private key: %v", err)
		}
	}
}

func TestSignedClientsRequireAnAdministrator(t *testing.T) {
	base := string(keyed(testKey))
	admins := "admins:\n  - " + testKey(8) + "\n  - " + testKey(9) + "\n"
	c, err := Parse("keyed", []byte(base+"client_auth: signature\n"+admins))
	if err != nil || !c.Signed() || c.Admins[1] != testKey(9) {
		t.Fatalf("Parse = %+v, %v; want signed clients and both administrators", c, err)
	}
	if err := c.CheckAddresses(false); err != nil {
		t.Error(err)
	}
	text, err := c.YAML()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := Parse("printed", text); err != nil || again.Digest() != c.Digest() {
		t.Errorf("the printed configuration differs from the original: %v\n%s", err, text)
	}
	agreed := map[string]string{}
	for _, v := range c.Agreed() {
		agreed[v.Name] = v.Value
	}
	if offline, err := Offline(c.ClusterID, agreed); err != nil || offline.Digest() != c.Digest() {
		t.Errorf("the data directory's configuration differs from the original: %v", err)
	}
	for _, test := range []struct{ text, want string }{
		{base + "client_auth: signature\n", "client_auth is signature, which requires an administrator " +
			"who can grant rights to clients; add a public key under admins"},
		{base + admins, "admins has no effect while client_auth is none; set client_auth to signature"},
		{base + "client_auth: signature\nmax_clients: 1024\n" + admins,
			"max_clients must be at least 1025 while client_auth is signature, got 1024"},
	} {
		if _, err := Parse("keyed", []byte(test.text)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("got error %v, want %q", err, test.want)
		}
	}
}
