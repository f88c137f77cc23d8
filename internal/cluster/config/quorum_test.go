package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// withAdmins returns the file for a cluster with keys. Each number in admins selects an administrator's key.
func withAdmins(admins ...int) string {
	key := func(i int) string {
		return crypto.FormatPublicKey(crypto.DevelopmentSigner(crypto.ClusterID{1}, i).Public())
	}
	text := "client_auth: signature\nnodes:\n"
	for i := range 4 {
		text += fmt.Sprintf("- {host: h%d, port: 30000, key: %s}\n", i, key(i))
	}
	text += "admins:\n"
	for _, i := range admins {
		text += "- " + key(10+i) + "\n"
	}
	return text
}

func TestAnAdminQuorumOf1IsLeftOutOfTheDigest(t *testing.T) {
	absent, one := parse(t, withAdmins(0, 1)), parse(t, withAdmins(0, 1)+"admin_quorum: 1\n")
	if one.Digest() != absent.Digest() || one.RulesVersion != 0 {
		t.Error("admin_quorum 1 appears in the digest or the version")
	}
}

func TestAdminQuorumIsASharedValue(t *testing.T) {
	old, raised := parse(t, withAdmins(0, 1, 2)), parse(t, withAdmins(0, 1, 2)+"admin_quorum: 2\n")
	settings := EncodeValues(raised.Shared())
	if got := old.Differs(settings); !slices.Equal(got, []string{"rules_version", "admin_quorum"}) {
		t.Errorf("Differs = %q, want rules_version and admin_quorum", got)
	}
	next, err := old.WithShared(settings)
	if err != nil || next.AdminQuorum != 2 || next.Digest() != raised.Digest() {
		t.Fatalf("WithShared loses admin_quorum: %v", err)
	}
	if text, err := next.YAML(); err != nil || parse(t, string(text)).Digest() != raised.Digest() {
		t.Errorf("YAML loses admin_quorum: %v", err)
	}
	if err := old.SetAgreed("admin_quorum", "2"); err != nil || old.RulesVersion != 1 || old.Digest() != raised.Digest() {
		t.Errorf("after SetAgreed, rules_version is %d (error: %v); want 1, and the same digest as the file",
			old.RulesVersion, err)
	}
}

func TestAdminQuorumNeverExceedsTheDistinctAdministrators(t *testing.T) {
	for text, want := range map[string]string{
		withAdmins(0, 1, 1) + "admin_quorum: 3\n": "distinct keys under admins, which is 2",
		nodesOnly(4) + "admin_quorum: 2\n":        "there are no administrators",
		withAdmins(0) + "admin_quorum: 0\n":       "must be between 1 and 64, got 0",
	} {
		if _, err := Parse("pbft.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
