package door

import (
	"bytes"
	"encoding/pem"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/pbft-go/pbft/internal/testing/testpki"
)

func inDER(text []byte) []byte {
	block, _ := pem.Decode(text)
	return block.Bytes
}

func inUTF16(text []byte) []byte {
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(text)
	return wide
}

// wholeFiles holds ways in which people save two blocks of PEM in one file.
func wholeFiles(a, b []byte) map[string][]byte {
	blockA, _ := pem.Decode(a)
	blockA.Bytes = slices.Concat(blockA.Bytes, inDER(b))
	return map[string][]byte{
		"PEM":                  slices.Concat(a, b),
		"DER":                  slices.Concat(inDER(a), inDER(b)),
		"DER with line breaks": slices.Concat(inDER(a), []byte("\r\n"), inDER(b), []byte("\n")),
		"one block for both":   pem.EncodeToMemory(blockA),
		"a byte-order mark":    slices.Concat(a, []byte("\ufeff"), b),
		"indentation":          bytes.ReplaceAll(slices.Concat(a, b), []byte("\n"), []byte("\n  ")),
		"no line break":        slices.Concat(bytes.TrimSpace(a), b),
		"comments in Latin-1":  slices.Concat([]byte("# M\xfcller's FRONT-END CA\n"), a, []byte("===\nCN = b\n"), b),
		"UTF-16":               inUTF16(slices.Concat(a, b)),
	}
}

// partialFiles holds files in which a reader of PEM or of DER would find the first block, but not the second.
func partialFiles(a, b []byte) map[string][]byte {
	lines := bytes.SplitAfter(bytes.TrimSpace(b), []byte("\n"))
	last := len(lines) - 1
	return map[string][]byte{
		"PEM and DER":         slices.Concat(a, inDER(b)),
		"DER and PEM":         slices.Concat(inDER(a), b),
		"UTF-16 and DER":      slices.Concat(inUTF16(a), inDER(b)),
		"UTF-16 and UTF-8":    slices.Concat(inUTF16(slices.Concat(a, a)), b),
		"DER that is cut":     slices.Concat(inDER(a), inDER(b)[:50]),
		"a cut BEGIN line":    slices.Concat(a, b[:13]),
		"no END line":         slices.Concat(a, slices.Concat(lines[:last]...)),
		"only an END line":    slices.Concat(a, slices.Concat(lines[2:]...)),
		"bare base64":         slices.Concat(a, slices.Concat(lines[1:last]...)),
		"a lost line":         slices.Concat(a, lines[0], lines[1], slices.Concat(lines[3:]...)),
		"zeros after a crash": slices.Concat(a, make([]byte, 64)),
		"another kind":        slices.Concat(a, pem.EncodeToMemory(&pem.Block{Type: "PKCS7", Bytes: []byte{0x30, 0}})),
	}
}

func TestAllOfAFileTakesEffectHoweverItWasSaved(t *testing.T) {
	f := testpki.NewFiles(t)
	second := testpki.NewAuthority(t, "second")
	authorities := wholeFiles(f.Root.PEM(), second.PEM())

	for form, lists := range wholeFiles(f.Root.List(2), second.List(3)) {
		t.Run(form, func(t *testing.T) {
			f.Revoke(lists)
			must(0, os.WriteFile(f.CA, authorities[form], 0o600))(t)
			server := load(t, f)

			wantServed(t, server, f, f.Root.Issue(3, time.Hour), second.Issue(2, time.Hour))
			wantRefused(t, server, f, f.Root.Issue(2, time.Hour), second.Issue(3, time.Hour))
		})
	}
}

func TestAFileIsRefusedIfAPartWouldBeLost(t *testing.T) {
	f := testpki.NewFiles(t)
	second := testpki.NewAuthority(t, "second")
	authorities := partialFiles(second.PEM(), f.Root.PEM())
	authorities["a list among the authorities"] = slices.Concat(second.PEM(), f.Root.List(2))

	for _, c := range []struct {
		flag, file string
		forms      map[string][]byte
	}{
		{"trusted-ca-file", f.CA, authorities},
		{"client-crl-file", f.CRL, partialFiles(f.Root.List(3), f.Root.List(2))},
	} {
		for form, text := range c.forms {
			t.Run(c.flag+" with "+form, func(t *testing.T) {
				f.Trust(f.Root)
				f.Revoke(f.Root.List(2))
				running := load(t, f)
				must(0, os.WriteFile(c.file, text, 0o600))(t)

				if _, err := running.c.Load(slog.New(slog.DiscardHandler)); err == nil {
					t.Error("a proxy starts with a part of the file")
				} else if !strings.Contains(err.Error(), c.file) {
					t.Errorf("the error %q does not name the file", err)
				}

				running.refresh(true)
				if !isUnusable(t, running, c.flag) {
					t.Error("a running proxy does not report the file")
				}
				wantServed(t, running, f, f.Root.Issue(3, time.Hour))
				wantRefused(t, running, f, f.Root.Issue(2, time.Hour), second.Issue(4, time.Hour))
			})
		}
	}
}

func TestTheProxysOwnFilesMayBeSavedLikeAnyKey(t *testing.T) {
	f := testpki.NewFiles(t)
	for _, file := range []string{f.Cert, f.Key} {
		must(0, os.WriteFile(file, inUTF16(must(os.ReadFile(file))(t)), 0o600))(t)
	}
	wantServed(t, load(t, f), f, f.Root.Issue(2, time.Hour))
}
