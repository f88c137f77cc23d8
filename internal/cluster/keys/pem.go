package keys

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"html"
	"io"
	"os"
	"regexp"
	"strings"
	"unicode"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/files"
)

// A Block is the text between a BEGIN line and its END line, as in PEM.
type Block struct {
	Type string // Type holds the words after BEGIN.
	Text string // Text is the content, without white space or the quoting that mail programs add.
	Cut  bool   // Cut is set if the END line is missing.
}

var (
	// marker matches a BEGIN or END line. Editors turn runs of hyphens into dashes, and mail programs
	// break and quote lines at any space.
	marker = regexp.MustCompile(`\p{Pd}[ \t]*(BEGIN|END)((?:[\s\p{Zs}>]+[A-Z0-9]+)+)[ \t]*\p{Pd}`)

	// markup matches what mail and chat programs add: HTML tags, and the target of a link. Its group is the text of
	// a link in the form <TARGET|TEXT>.
	markup = regexp.MustCompile(`<https?:[^<>|]*\|([^<>]*)>|<[^<>]*>|\]\(https?:[^()]*\)`)

	// These expressions find and decode the parts of a mail. Package mime would refuse a mail that was saved in part.
	transferEncoding = regexp.MustCompile(`(?i)content-transfer-encoding:[ \t]*`)
	quotedPrintable  = regexp.MustCompile(`(?i)^quoted-printable`)
	quotedByte       = regexp.MustCompile(`=([0-9A-Fa-f]{2}|[ \t]*\r?\n)`)
	base64Body       = regexp.MustCompile(`(?is)^base64.*?\n\r?\n([a-z0-9+/=\r\n]*)`)

	// bareDER matches the first line of a block's content, which encodes the tag of a sequence and a length.
	bareDER = regexp.MustCompile(`\bM[A-I][A-Za-z0-9+/]{58}`)

	// escapes restores the line breaks of text that was stored in a JSON string or a variable.
	escapes = strings.NewReplacer(`\r`, "\n", `\n`, "\n")
)

// derTags holds the tags of a number, a bit string and an object identifier. DER is full of them, and text has none.
const derTags = "\x02\x03\x06"

// Blocks returns the blocks in a file. It is the project's only PEM reader, and is used for keys, certificates and
// descriptions alike. Unlike encoding/pem, it accepts files the way people actually save them: in UTF-16, with a
// byte-order mark, indented, quoted in an email, or on one line. This leniency is safe, because the content of a block
// has a strict format of its own.
func Blocks(file []byte) []Block {
	blocks, _ := scan(file)
	return blocks
}

// scan returns the blocks in a file, and the text that belongs to no complete block.
func scan(file []byte) (blocks []Block, between string) {
	text := escapes.Replace(plainText(file))
	markers := marker.FindAllStringSubmatchIndex(text, -1)

	var skipped strings.Builder
	done := 0
	for i, m := range markers {
		if text[m[2]:m[3]] != "BEGIN" {
			continue
		}
		b := Block{Type: typeOf(text[m[4]:m[5]]), Cut: true}
		if i+1 < len(markers) {
			end := markers[i+1]
			if text[end[2]:end[3]] == "END" && typeOf(text[end[4]:end[5]]) == b.Type {
				b.Text = content(text[m[1]:end[0]])
				b.Cut = false
				skipped.WriteString(text[done:m[0]])
				done = end[1]
			}
		}
		blocks = append(blocks, b)
	}
	return blocks, skipped.String() + text[done:]
}

// plainText decodes a file that may have been saved as UTF-16 or as a mail.
func plainText(file []byte) string {
	// Each part of a mail has its own encoding.
	var text strings.Builder
	for _, part := range transferEncoding.Split(string(files.DecodeText(file)), -1) {
		if quotedPrintable.MatchString(part) {
			part = quotedByte.ReplaceAllStringFunc(part, func(escape string) string {
				b, _ := hex.DecodeString(escape[1:]) // A soft line break decodes to nothing.
				return string(b)
			})
		} else if m := base64Body.FindStringSubmatchIndex(part); m != nil {
			b, _ := base64.StdEncoding.DecodeString(part[m[2]:m[3]]) // A damaged part yields its beginning.
			part = string(b) + "\n" + part[m[3]:]
		}
		text.WriteString(part)
	}
	return text.String()
}

func typeOf(words string) string {
	return strings.Join(strings.Fields(strings.ReplaceAll(words, ">", " ")), " ")
}

// content returns the characters of a block that can be part of a value.
func content(text string) string {
	return strings.Trim(strings.Map(func(r rune) rune {
		if r < unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("+/=:._%-", r)) {
			return r
		}
		return -1
	}, html.UnescapeString(markup.ReplaceAllString(text, "$1"))), "-")
}

// Bytes decodes the block's content as base64.
func (b Block) Bytes() ([]byte, error) {
	if b.Cut {
		return nil, errors.New("its END line is missing")
	}
	if strings.HasPrefix(b.Text, "Proc-Type:") {
		return nil, errors.New("it is encrypted with a passphrase")
	}
	return base64.RawStdEncoding.DecodeString(strings.TrimRight(b.Text, "="))
}

// DecodePEM decodes all blocks of a file. It allows comments between them, but fails if it would skip anything that
// may be meant as a block.
func DecodePEM(file []byte) (decoded []*pem.Block, _ error) {
	blocks, between := scan(file)

	// Decoding the file as UTF-16 would disguise a part that has another encoding, so this looks at its bytes.
	narrow := bytes.ReplaceAll(file, []byte{0}, nil)
	if bytes.ContainsAny(narrow, derTags) || strings.ContainsAny(between, "\x00"+derTags) {
		return nil, errors.New("it is not all text, so it is damaged, or has a part in DER that must be converted to PEM")
	}

	for _, b := range blocks {
		der, err := b.Bytes()
		if err != nil {
			return nil, fmt.Errorf("cannot read its %s: %w", b.Type, err)
		}
		decoded = append(decoded, &pem.Block{Type: b.Type, Bytes: der})
	}

	edges := bytes.Count(narrow, []byte("-----BEGIN")) + bytes.Count(narrow, []byte("-----END"))
	if edges > 2*len(blocks) || bareDER.MatchString(between) {
		return nil, errors.New("one of its blocks lacks its BEGIN or END line, or is in another encoding than the rest")
	}
	return decoded, nil
}

// StrictPEM is like DecodePEM, but returns the blocks in the form that crypto/tls needs.
func StrictPEM(file []byte) (strict []byte, _ error) {
	blocks, err := DecodePEM(file)
	for _, b := range blocks {
		strict = append(strict, pem.EncodeToMemory(b)...)
	}
	return strict, err
}

// maxPEM is the maximum size of a certificate chain file, in bytes.
const maxPEM = 1 << 20

// readPEM returns the blocks of a file in the strict form that crypto/tls needs.
func readPEM(name string) ([]byte, error) {
	if err := escape.CheckPath(name); err != nil {
		return nil, err
	}

	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	file, err := io.ReadAll(io.LimitReader(f, maxPEM+1))
	if err != nil {
		return nil, err
	}
	if len(file) > maxPEM {
		return nil, fmt.Errorf("%s is larger than the limit of %d bytes", name, maxPEM)
	}

	strict, err := StrictPEM(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return strict, nil
}
