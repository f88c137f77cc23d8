//go:build !quick

package etcdproxy

import (
	"strings"
	"testing"
)

const (
	sampleUsers = "../../internal/etcd/users/testdata/users.htpasswd"
	withUsers   = "--users-file " + sampleUsers + " "
	exposed     = " --listen-client-urls http://0.0.0.0:1"
	ownTLS      = "--cert-file c --key-file k "
)

func TestPasswordsOpenAPortOnlyAsFarAsWasAsked(t *testing.T) {
	for line, want := range map[string]string{
		withUsers: "",
		withUsers + "--allow-plaintext-passwords" + exposed: "",
		withUsers + exposed:                     "add --allow-plaintext-passwords",
		"--allow-plaintext-passwords" + exposed: "only together with --users-file",
		"--users-file=":                         "--users-file is empty",
		"--generate-password":                   "only together with --users-file",
		"--users-file missing":                  "missing",

		// The first line passes all checks of the flags.
		withUsers + ownTLS + "--listen-client-urls https://0.0.0.0:1": "cannot load the certificate",
		withUsers + ownTLS + "--client-cert-auth":                     "to check client certificates",
		withUsers + ownTLS + "--client-crl-file f":                    "to check client certificates",
		withUsers + ownTLS + "--client-cert-allowed-hostname h":       "to check client certificates",
		withUsers + "--cert-file c":                                   "must be given together",
		ownTLS + "--listen-client-urls https://0.0.0.0:1":             "whoever can reach",
	} {
		f, err := parse(line)
		if want == "" && (err != nil || f.options.Users == nil) {
			t.Errorf("%s: got the users %v and %v", line, f.options.Users, err)
		}
		if want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

func TestEtcdsVariableForTokensDoesNotNeedUsers(t *testing.T) {
	t.Setenv("ETCD_AUTH_TOKEN_TTL", "600")
	if _, err := parse(""); err != nil {
		t.Error(err)
	}
}
