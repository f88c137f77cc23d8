package crypto

import (
	"bytes"
	"encoding/hex"
	"errors"
	"strings"
	"testing"
)

// opensslKey was generated with: openssl genpkey -algorithm ed25519 | openssl pkey -pubout
const opensslKey = `-----BEGIN PUBLIC KEY-----
MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=
-----END PUBLIC KEY-----
`

// sshKey is the same key as OpenSSH writes it.
const sshKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIBm/RAlphM3+hUG6wWfcO5bIUIaqMLa2ywxcOK1wMWbh"

func TestPublicKeysAreReadAsPeoplePasteThem(t *testing.T) {
	line := strings.Split(opensslKey, "\n")[1]
	for _, text := range []string{
		line, opensslKey, strings.ReplaceAll(opensslKey, "\n", "\r\n"), " " + line + "\n", strings.TrimSuffix(line, "="),
		line[:30] + "\n  " + line[30:], sshKey, " " + sshKey + " Anna's laptop\r\n",
	} {
		key, err := ParsePublicKey(text)
		if err != nil {
			t.Errorf("%q: %v", text, err)
		} else if got := FormatPublicKey(key); got != line {
			t.Errorf("%q was parsed as the wrong key %s", text, got)
		}
	}
}

func TestPublicKeysThatCannotIdentifyAnybodyAreRefused(t *testing.T) {
	for _, test := range []struct{ text, want string }{
		{"", "0 bytes"},
		{"hello!", "not base64"},
		{"MCowBQYDK2VuAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=", "an X25519 key, not an Ed25519"},
		{
			"MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEsMryo/CqhIogSb8CpfsfMfkJ1A6A" +
				"lhzr7pEbeg5l3gk7JdPGWGqg5lJJx/8C4GfZpcyGRWlkZULr2zkf59XwvA==",
			"an ECDSA key, not an Ed25519",
		},
		{"ssh-ed25519", "not exactly one"},
		{sshKey[:len(sshKey)-4], "not exactly one"},
		{sshKey + " anna\n" + sshKey, "not exactly one"},
		{sshKey[:37] + strings.Repeat("A", 43), "small order"},
		{"sk-ssh-ed25519@openssh.com AAAA", "only ssh-ed25519 works"},
		{"MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZg==", "43 bytes"},
	} {
		if _, err := ParsePublicKey(test.text); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%q: got error %v, want %q", test.text, err, test.want)
		}
	}
	for _, text := range []string{
		"MC4CAQAwBQYDK2VwBCIEIC4RXxH3Yk1b9M7i2bXk8sF8gZ2B4DqZkqWfJkC5aT0Y",
		"-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIC4RXxH3Yk1b9M7i2bXk8sF8gZ2B4DqZkqWfJkC5aT0Y\n" +
			"-----END PRIVATE KEY-----",
	} {
		if _, err := ParsePublicKey(text); !errors.Is(err, ErrPrivateKey) {
			t.Errorf("%q: got error %v, want ErrPrivateKey", text, err)
		}
	}
	for _, point := range smallOrder {
		raw, err := hex.DecodeString(point)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ParsePublicKey(FormatPublicKey(raw)); err == nil {
			t.Errorf("%s has small order, but was accepted as a key", point)
		}
	}
	if err := CheckPublicKey(bytes.Repeat([]byte{2}, 32)); err == nil || !strings.Contains(err.Error(), "curve") {
		t.Errorf("CheckPublicKey = %v, want an error that says that the key is not on the curve", err)
	}
}

func FuzzParsePublicKey(f *testing.F) {
	f.Add(opensslKey)
	f.Add("MCowBQYDK2VwAyEA")
	f.Fuzz(func(t *testing.T, text string) {
		key, err := ParsePublicKey(text)
		if err != nil {
			return
		}
		again, err := ParsePublicKey(FormatPublicKey(key))
		if err != nil || !bytes.Equal(again, key) {
			t.Errorf("%q was parsed as %x, but a round trip gave %x, %v", text, key, again, err)
		}
	})
}
