package escape

import (
	"errors"
	"log/slog"
	"regexp"
	"strings"
)

// This file keeps private keys, passwords and tokens out of errors and logs.
//
// An error quotes the value that it rejects, and people sometimes give a secret where a path or an address is expected.
// The places through which errors and log lines leave a program therefore pass them through these functions.

const (
	// base64Lines matches lines of base64, whose breaks may have been escaped or turned into spaces. The minimum length
	// spares the words of the surrounding message.
	base64Lines = `(?:` + lineBreak + `*[\w+/=]{16,})`
	lineBreak   = `(?:\s|\\+[nrt])`
	pemLabel    = `[A-Z0-9 ]*PRIVATE KEY\p{Pd}*`

	// keyBeginning matches how a private key begins in base64.
	keyBeginning = `(?:MC4CAQAwBQYDK2Vw|MFECAQEwBQYDK2Vw` + // Ed25519
		`|b3BlbnNzaC1rZXktdjE` + // OpenSSH
		`|MHcCAQEE|MI[GH].AgE[AB][BM]` + // ECDSA
		`|MII..[AQgw]IBA(?:DAN|AK)` + // RSA
		`|LS0tLS1CRUdJTi)` // a whole PEM file that was encoded again, as in a Kubernetes Secret
)

var (
	privateKey = regexp.MustCompile(`\p{Pd}*BEGIN ` + pemLabel + `(?:[^"]*?END ` + pemLabel + `|` + base64Lines + `+)` +
		`|` + keyBeginning + `[\w+/=]*` + base64Lines + `*(?:` + lineBreak + `+[\w+/]+=+)?`)

	token = regexp.MustCompile(`pbft1\.[\w+/=-]{64,}`)

	// Each of these captures what precedes and follows a password. People do not always escape a password in a URL, so
	// it may contain any character that does not end the value.
	passwords = []*regexp.Regexp{
		regexp.MustCompile(`("\w+://[^\s"/:]*:)(?:[^"\\]|\\.)+(@)`),
		regexp.MustCompile(`(://[^\s"/:]*:)[^\s"]+(@)`),
		regexp.MustCompile(`((?:^|[\s"=,])[\w.%-]+:)[^\s"/][^\s"]*(@[\w.:\[\]-]+(?::\d|/))`),
		regexp.MustCompile(`(?i)([?&-]\w*(?:password|passphrase|secret|token)=)[^\s"&]+()`),
	}
)

// Redact returns s with every secret that it recognises replaced by a placeholder.
func Redact(s string) string {
	s = privateKey.ReplaceAllLiteralString(s, "[a private key, not shown]")
	s = token.ReplaceAllLiteralString(s, "[a token, not shown]")

	if strings.ContainsAny(s, "@=") {
		for _, password := range passwords {
			s = password.ReplaceAllString(s, "${1}xxxxx${2}")
		}
	}
	return s
}

// RedactError returns err if its text has no secret. Otherwise, it returns a redacted error that matches the same
// targets in errors.Is, but cannot be unwrapped, since reporting tools print the whole chain.
func RedactError(err error) error {
	if err == nil {
		return nil
	}
	if text := Redact(err.Error()); text != err.Error() {
		return &redactedError{text: text, is: func(target error) bool { return errors.Is(err, target) }}
	}
	return err
}

type redactedError struct {
	text string
	is   func(error) bool
}

func (e *redactedError) Error() string        { return e.text }
func (e *redactedError) Is(target error) bool { return e.is(target) }

// RedactRecord returns a log record whose message, strings and errors have been redacted.
func RedactRecord(r slog.Record) slog.Record {
	out := slog.NewRecord(r.Time, r.Level, Redact(r.Message), r.PC)
	for a := range r.Attrs {
		switch value := a.Value.Any().(type) {
		case string:
			a.Value = slog.StringValue(Redact(value))
		case error:
			a.Value = slog.AnyValue(RedactError(value))
		}
		out.AddAttrs(a)
	}
	return out
}

// HasKey reports whether s contains the text of a private key.
func HasKey(s string) bool { return privateKey.MatchString(s) }

// CheckPath refuses a path that is really the text of a private key. Redacting a later error would not be enough: the
// key could be split at its slashes, or become the name of a new file.
func CheckPath(path string) error {
	if HasKey(path) {
		return errors.New("got the text of a private key where a path is expected; save the key in a file that only " +
			"you can read, and give the name of that file")
	}
	return nil
}
