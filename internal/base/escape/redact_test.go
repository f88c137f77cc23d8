package escape

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"testing"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestAPrivateKeyIsHiddenHoweverItWasPasted(t *testing.T) {
	curve := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	primes := must(rsa.GenerateKey(rand.Reader, 1024))
	for _, block := range []*pem.Block{
		{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(ed25519.NewKeyFromSeed(make([]byte, 32))))},
		{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(curve))},
		{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(primes))},
		{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(curve))},
		{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(primes)},
		{Type: "OPENSSH PRIVATE KEY", Bytes: []byte("openssh-key-v1\x00" + strings.Repeat("secret", 30))},
	} {
		text := strings.TrimSpace(string(pem.EncodeToMemory(block)))
		for form, pasted := range map[string]string{
			"whole":         text,
			"escaped":       strings.Trim(strconv.Quote(text), `"`),
			"on one line":   strings.ReplaceAll(text, "\n", " "),
			"cut short":     text[:80],
			"only the body": base64.StdEncoding.EncodeToString(block.Bytes),
			"encoded again": base64.StdEncoding.EncodeToString([]byte(text)),
		} {
			got := Redact("open " + pasted + ": no such file")
			if got != "open [a private key, not shown]: no such file" || CheckPath(pasted) == nil {
				t.Errorf("%s, %s: got %q", block.Type, form, got)
			}
		}
	}
}

func TestPasswordsAndTokensAreHidden(t *testing.T) {
	for _, text := range []string{
		"dial http://anna:hunter2@a.example/reply: refused",
		`"ftp://anna:a b/c@hunter2@a.example" is invalid`,
		"address anna:hunter2@127.0.0.1:1: too many colons",
		"http://a.example/?x=1&access_token=hunter2",
		"unknown shorthand flag in -password=hunter2",
		"Bearer pbft1." + strings.Repeat("hunter2", 26),
	} {
		if got := Redact(text); strings.Contains(got, "hunter2") {
			t.Errorf("got %q", got)
		}
	}
}

func TestOrdinaryMessagesAreUnchanged(t *testing.T) {
	for _, text := range []string{
		`holds "CERTIFICATE" instead of "PRIVATE KEY"`,
		"the key MCowBQYDK2VwAyEAbVkRbVkRbVkRbVkRbVkRbVkRbVkRbVkRbVkRbVkRbVk=",
		`http://a.example:1 refuses the client "mail:anna@a.example"`,
		"unix:///run/pbft@north/etcd.sock",
		`the writers ["BEGIN PRIVATE KEY" "Carol" "END PRIVATE KEY"]`,
	} {
		if got := Redact(text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func TestErrorsAndLogRecordsKeepEverythingButTheSecret(t *testing.T) {
	const address = "http://anna:hunter2@a.example"
	cause := &os.PathError{Op: "open", Path: address, Err: fs.ErrNotExist}
	if err := RedactError(cause); !errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}

	record := slog.Record{Message: address}
	record.Add("err", cause, "url", address)
	var line strings.Builder
	err := slog.NewTextHandler(&line, nil).Handle(t.Context(), RedactRecord(record))
	if err != nil || strings.Count(line.String(), "anna:xxxxx@a.example") != 3 {
		t.Errorf("got %q and the error %v", &line, err)
	}
}
