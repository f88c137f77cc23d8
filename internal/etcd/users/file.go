package users

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/bcrypt"

	"github.com/pbft-go/pbft/internal/base/files"
)

const (
	// ImportedFile is the name of the file that an import writes into a cluster's directory.
	ImportedFile = "users.htpasswd"

	// maxFileBytes limits the file, which is read for each login. It has room for more than 10,000 users.
	maxFileBytes = 1 << 20
	// maxNameBytes and maxCost are the limits of htpasswd. At that cost, one check already takes about ten seconds.
	maxNameBytes = 255
	maxCost      = 17

	howToAdd = `"htpasswd -nB -C 10 NAME" prints a valid line`
)

var (
	lineEnd = regexp.MustCompile(`\r*\n|\r`)
	// entry matches a name, a hash and an optional comment, which nginx's files have as a third field. etcd allows colons
	// in a name, so the name ends only where the hash begins.
	entry = regexp.MustCompile(`^(.*?):[\s\pZ]*(\$2[aby]\$\d\d\$[./A-Za-z0-9]{53})[\s\pZ]*(?:[:#].*)?$`)
	// glued matches what htpasswd makes of a last line without a newline: an entry, directly followed by another.
	glued = regexp.MustCompile(`^([^$]*:\$2[aby]\$\d\d\$[./A-Za-z0-9]{53})([^$]+:\$2[aby]\$.*)$`)
	// hashStart matches the beginning of a bcrypt hash.
	hashStart = regexp.MustCompile(`\$2[aby]\$`)
	// hashField matches the colon before a hash of any of the usual kinds.
	hashField = regexp.MustCompile(`:[\s\pZ]*[${]`)
)

var errSeveralHashes = errors.New("the line has several hashes; put each user on a separate line")

// Line returns the line that lists a user. It returns false if a file cannot hold that name or that hash.
func Line(name, hash string) (string, bool) {
	line := name + ":" + hash + "\n"
	l := parse([]byte(line))
	return line, l.unusable == 0 && hash != "" && l.hashes[name] == hash
}

func readFile(path string) ([]byte, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular(): // A pipe would seem to have lost all its users when it was read again.
		return nil, fmt.Errorf("%s must be a regular file, because the proxy reads it repeatedly", path)
	case info.Size() > maxFileBytes:
		return nil, fmt.Errorf("%s has %d bytes, but a file of users may have at most %d", path, info.Size(), maxFileBytes)
	}
	return os.ReadFile(path)
}

// A listing is what a file of users says.
type listing struct {
	// hashes holds the hash of each user that can log in.
	hashes map[string]string
	// disabled holds the names on the unusable lines. They have no entry in hashes.
	disabled map[string]bool

	// unusable counts the lines with a mistake, and mistake explains the first. It never quotes the line, which may hold
	// a password.
	unusable int
	mistake  error
}

// parse reads a file of users. A mistake costs only its own user, since it must not hold up the removal of another.
func parse(file []byte) listing {
	l := listing{hashes: make(map[string]string), disabled: make(map[string]bool)}
	for i, line := range lineEnd.Split(string(files.DecodeText(file)), -1) {
		line = strings.TrimFunc(line, isPadding)
		if line == "" || line[0] == '#' {
			continue
		}

		// htpasswd cannot find the second user on such a line, and so could not remove it either.
		line = unquote(line)
		if parts := glued.FindStringSubmatch(line); parts != nil {
			line = parts[1]
			l.disable(nameOn(parts[2]), i+1, errSeveralHashes)
		}

		name, hash, err := parseLine(line)
		if err != nil {
			l.disable(nameOn(line), i+1, err)
			continue
		}

		// Apache would use the first line, but whoever has appended the second expects it to replace the first.
		if earlier, repeated := l.hashes[name]; repeated && earlier != hash {
			l.disable(name, i+1, fmt.Errorf("the user %q already has another hash; remove one of the lines", name))
			continue
		}
		l.hashes[name] = hash
	}

	// An unusable line may have been meant to replace a valid one, whose password must then stop working.
	for name := range l.disabled {
		delete(l.hashes, name)
	}
	return l
}

func (l *listing) disable(name string, number int, why error) {
	if name != "" {
		l.disabled[name] = true
	}

	l.unusable++
	if l.mistake == nil {
		l.mistake = fmt.Errorf("line %d: %w", number, why)
	}
}

// nameOn returns the name for which an unusable line was probably meant, or "".
func nameOn(line string) string {
	end := strings.IndexByte(line, ':')
	if field := hashField.FindStringIndex(line); field != nil {
		end = field[0]
	}

	if end < 0 || end > maxNameBytes {
		return ""
	}
	return strings.TrimFunc(line[:end], isPadding)
}

// unquote removes the quotes that the echo of Windows' command prompt keeps around its argument.
func unquote(line string) string {
	if last := len(line) - 1; last > 0 && line[0] == line[last] && (line[0] == '"' || line[0] == '\'') {
		return line[1:last]
	}
	return line
}

// isPadding reports whether r is invisible at the edge of a line or a name. Besides spaces, that includes the
// byte-order marks and the DOS end-of-file marks that remain when files are joined.
func isPadding(r rune) bool {
	return unicode.IsSpace(r) || strings.ContainsRune("\ufeff\u200b\x1a", r)
}

func parseLine(line string) (name, hash string, err error) {
	if len(hashStart.FindAllString(line, 2)) > 1 {
		return "", "", errSeveralHashes
	}
	fields := entry.FindStringSubmatch(line)
	if fields == nil {
		return "", "", fmt.Errorf("%s; %s", describeMistake(line), howToAdd)
	}
	name = strings.TrimFunc(fields[1], isPadding)
	hash = fields[2]

	switch cost, err := bcrypt.Cost([]byte(hash)); {
	case name == "" || len(name) > maxNameBytes:
		return "", "", fmt.Errorf("a name must have between 1 and %d bytes, got %d", maxNameBytes, len(name))
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return "", "", fmt.Errorf("the name %q is not printable text; save the file as UTF-8", name)
	case err != nil || cost > maxCost:
		return "", "", fmt.Errorf("bcrypt's cost must be between %d and %d, got %s; %s",
			bcrypt.MinCost, maxCost, hash[4:6], howToAdd)
	}
	return name, hash, nil
}

// describeMistake says why a line does not list a user.
func describeMistake(line string) string {
	_, hash, found := strings.Cut(line, ":")
	hash = strings.TrimSpace(hash)

	switch {
	case !found:
		return "a line must have the form NAME:HASH"
	case strings.HasPrefix(hash, "$$2"):
		return "the hash has doubled dollar signs, which only a Compose file needs"
	case hashStart.MatchString(hash):
		return "a bcrypt hash must have exactly 60 characters, without quotes"
	case strings.HasPrefix(hash, "$"), strings.HasPrefix(hash, "{"):
		return "the hash was not made with bcrypt"
	}
	return "the name is followed by a plain password, or by a hash whose dollar signs a shell has expanded"
}
