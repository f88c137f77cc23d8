//go:build !quick

package etcdproxy

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/internal/testing/testpki"
)

func TestTheJSONProxyTakesTheFlagsOfTheDoorAndNoOthers(t *testing.T) {
	t.Setenv("ETCD_USERS_FILE", "missing") // etcd's variables must not reach this proxy.

	// Each line begins with the value of --listen.
	for line, want := range map[string]string{
		":8080":                            "whoever can reach",
		":8080 --allow-anonymous":          "",
		"localhost:http --allow-anonymous": "",
		"unix:socket " + withUsers:         "",
		"127.0.0.1:1 " + withUsers:         "",
		":1 " + withUsers:                  "add --allow-plaintext-passwords",
		"http://[::]:1 " + withUsers:       "add --allow-plaintext-passwords",
		"https://0.0.0.0:1":                "asks for TLS",
		":1 --users-file=":                 "--users-file is empty",
		":1 " + ownTLS:                     "whoever can reach",
		":1 " + ownTLS + withUsers:         "cannot load the certificate",
		":1 --access-log=":                 "--access-log is empty",
		":1 --auth-token-ttl 1":            "only together with --etcd",
		":1 --listen-ready-urls :2":        "only together with --etcd",
		":1 --tls-min-version TLS1.1":      "must be TLS1.2 or TLS1.3",

		":1 --allow-plaintext-passwords " + withUsers: "",
		"http://127.0.0.1:1 " + ownTLS + withUsers:    "asks for plaintext",
	} {
		var f Flags
		fs := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		f.Define(fs)
		words := strings.Fields(line)
		if err := fs.Parse(words[1:]); err != nil {
			t.Fatal(err)
		}

		e, err := f.CheckJSON(words[0], slog.New(slog.DiscardHandler))
		if want == "" && (err != nil || (e.Users != nil) != strings.Contains(line, withUsers)) {
			t.Errorf("%s: got %+v and %v", line, e, err)
		}
		if want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

func TestTheJSONProxyPrefersHTTP2(t *testing.T) {
	files := testpki.NewFiles(t)
	var f Flags
	fs := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	f.Define(fs)
	err := fs.Parse([]string{"--cert-file", files.Cert, "--key-file", files.Key, "--trusted-ca-file", files.CA})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.CheckJSON(":1", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}

	if !f.certificates.PreferHTTP2 {
		t.Error("the proxy does not prefer HTTP/2, so a browser could open only six feeds")
	}
}
