package config

import (
	"slices"
	"strings"
	"testing"
)

func TestVersion0IsLeftOutOfTheDigest(t *testing.T) {
	absent, zero := parse(t, nodesOnly(4)), parse(t, nodesOnly(4)+"rules_version: 0\napp_version: 0\n")
	if zero.Digest() != absent.Digest() {
		t.Error("version 0 appears in the digest")
	}
}

func TestVersionsAreSharedValues(t *testing.T) {
	old, raised := parse(t, nodesOnly(4)), parse(t, nodesOnly(4)+"app_version: 3\n")
	if raised.RulesVersion != 1 || raised.Digest() == old.Digest() {
		t.Fatalf("app_version 3 gives rules_version %d and digest %s, want 1 and a new digest",
			raised.RulesVersion, raised.Digest())
	}
	settings := EncodeValues(raised.Shared())
	if got := old.Differs(settings); !slices.Equal(got, []string{"rules_version", "app_version"}) {
		t.Errorf("Differs = %q, want rules_version and app_version", got)
	}
	next, err := old.WithShared(settings)
	if err != nil || next.Digest() != raised.Digest() {
		t.Fatalf("WithShared loses the versions: %v", err)
	}
	if text, err := next.YAML(); err != nil || parse(t, string(text)).Digest() != raised.Digest() {
		t.Errorf("YAML loses the versions: %v", err)
	}
}

func TestSetAgreedOnlyRaisesVersions(t *testing.T) {
	c := parse(t, nodesOnly(4))
	if err := c.SetAgreed("app_version", "2"); err != nil || c.AppVersion != 2 || c.RulesVersion != 1 {
		t.Fatalf("rules_version is %d and app_version is %d (error: %v), want 1 and 2", c.RulesVersion, c.AppVersion, err)
	}
	for _, test := range []struct{ name, value, want string }{
		{"app_version", "1", `must be at least 2, got "1"; a version cannot be lowered`},
		{"rules_version", "0", `must be at least 1, got "0"; a version cannot be lowered`},
		{"app_version", "v3", "must be a whole number between 0 and"},
	} {
		if err := c.SetAgreed(test.name, test.value); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s=%s: got %v, want %q", test.name, test.value, err, test.want)
		}
	}
}

func TestSettingsOfNewerRulesAreReadIfTheyUseNothingNew(t *testing.T) {
	c := parse(t, nodesOnly(4)+"rules_version: 999\n")
	if got, err := ParseShared(c.ClusterID, EncodeValues(c.Shared())); err != nil || got.RulesVersion != 999 {
		t.Errorf("got %v, want rules_version 999", err)
	}
	_, err := ParseShared(c.ClusterID, EncodeValues(append(c.Shared(), Value{"novelty", "1"})))
	if err == nil || !strings.Contains(err.Error(), "replace it with a newer release") {
		t.Errorf("got %v, want advice to upgrade", err)
	}
}
