//go:build !quick

package etcdproxy

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/testing/testpki"
)

func TestEveryAddressOfAProxyMustBeProtected(t *testing.T) {
	const secure = certified + "--listen-client-urls https://0.0.0.0:1"
	for line, open := range map[string]string{
		secure:                         "",
		secure + ",http://127.0.0.1:2": "127.0.0.1:2",
		secure + " --listen-client-http-urls http://127.0.0.1:3": "127.0.0.1:3",
		secure + " --listen-ready-urls http://127.0.0.1:4":       "127.0.0.1:4",
		secure + " --listen-metrics-urls http://0.0.0.0:5":       "",
		"--listen-client-urls localhost:6,127.0.0.1:7":           "localhost:6",
	} {
		var f Flags
		fs := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		f.Define(fs)
		err := cmp.Or(fs.Parse(strings.Fields(line)), f.Check(slog.New(slog.DiscardHandler)))
		if got, _ := errors.AsType[OpenError](err); got.Addr != open {
			t.Errorf("%s: got %v, want the open address %q", line, err, open)
		}
	}
}

func TestASocketDoesNotBypassClientCertificates(t *testing.T) {
	files := testpki.NewFiles(t)
	line := "--cert-file " + files.Cert + " --key-file " + files.Key + " --trusted-ca-file " + files.CA +
		" --listen-client-urls https://127.0.0.1:1,"
	for sockets, refused := range map[string]bool{
		"unix://s": true,
		"unixs://s --listen-client-http-urls unix://t":     true,
		"unixs://s --listen-ready-urls unixs://t,unix://u": true,
		"unixs://s": false,
		"unix:s":    false,
	} {
		_, err := parse(line + sockets)
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "unixs://") {
			t.Errorf("%s: got the error %v, want a refusal: %t", sockets, err, refused)
		}
	}
}

func TestAnEmptyValueNeverSwitchesAProtectionOff(t *testing.T) {
	for _, flag := range []string{
		"users-file", "cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "client-crl-file",
		"client-cert-allowed-hostname", "tls-min-version", "cipher-suites", "read-only", "access-log",
	} {
		t.Run(flag, func(t *testing.T) {
			if _, err := parse("--" + flag + "="); err == nil || !strings.Contains(err.Error(), "--"+flag) {
				t.Errorf("an empty flag gave %v, want a refusal", err)
			}

			t.Setenv(variable(flag), "")
			if _, err := parse(""); err == nil || !strings.Contains(err.Error(), variable(flag)+" is empty") {
				t.Errorf("an empty variable gave %v, want a refusal", err)
			}
		})
	}

	t.Setenv("ETCD_NAME", "")
	if _, err := parse(""); err != nil {
		t.Errorf("an empty variable that protects nothing gave %v", err)
	}
}

func TestTheStandInIsNotOpenIfEtcdMayNotHaveBeen(t *testing.T) {
	for _, name := range []string{"ETCD_CONFIG_FILE", "ETCD_ROOT_PASSWORD"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "something")
			if _, err := parse(""); !errors.As(err, new(OpenError)) {
				t.Errorf("got %v, want a refusal", err)
			}
		})
	}
}

func TestImportedDataKeepsNeedingAPassword(t *testing.T) {
	listed := mustWork(os.ReadFile(sampleUsers))
	for _, c := range []struct {
		what, line string
		marked     bool
		file       []byte // file is nil if there is no file of users.
		want       string
	}{
		{what: "no passwords", want: "is open"},
		{what: "passwords", marked: true, file: listed, want: "checks passwords"},
		{what: "an import without the mark", file: listed, want: "checks passwords"},
		{what: "a deleted file", marked: true, want: "needed a password in etcd"},
		{what: "an empty file", marked: true, file: []byte{}, want: "lists no users"},
		{what: "a socket", marked: true, line: "--listen-client-urls unix:s", want: "needed a password in etcd"},
		{what: "new passwords", marked: true, line: "--users-file new --generate-password", want: "checks passwords"},
		{what: "the flag", marked: true, file: listed, line: "--allow-anonymous", want: "is open"},
	} {
		t.Run(c.what, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if c.file != nil {
				mustWork(0, os.WriteFile(users.ImportedFile, c.file, 0o600))
			}
			cluster := &config.Config{File: "pbft.yaml", StateMachine: "etcd", Epoch: 1, HadPasswords: c.marked}

			f, err := parse(c.line)
			got := "is open"
			if err := cmp.Or(err, f.CheckImported(cluster)); err != nil {
				got = err.Error()
			} else if f.options.Users != nil {
				got = "checks passwords"
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("for the imported store, got %q, want %q", got, c.want)
			}

			// "pbft serve" does not look for users by itself.
			if err := new(Flags).CheckImported(cluster); (err != nil) != (c.marked || c.file != nil) {
				t.Errorf("a proxy without users got %v", err)
			}
		})
	}
}

func mustWork[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
