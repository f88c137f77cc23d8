package mirror

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
)

// nameBytes is the length to which a mark cuts the cluster's id and the prefix's digest.
const nameBytes = 8

// A mark says which state a copy equals.
type mark struct {
	feed.Cursor
	cluster, prefix string // These are in hexadecimal.
}

func nameOf(id []byte) string { return hex.EncodeToString(id[:min(len(id), nameBytes)]) }

func (m mark) String() string { return m.Cursor.String() + "_" + m.cluster + "_" + m.prefix }

func parseMark(text string) (mark, error) {
	isName := func(text string) bool {
		name, err := hex.DecodeString(text)
		return err == nil && len(name) == nameBytes
	}

	if parts := strings.Split(strings.ToLower(strings.TrimSpace(text)), "_"); len(parts) == 3 {
		cursor, err := feed.ParseCursor(parts[0])
		if err == nil && cursor.Batch > 0 && cursor.Index == 0 && isName(parts[1]) && isName(parts[2]) {
			return mark{Cursor: cursor, cluster: parts[1], prefix: parts[2]}, nil
		}
	}
	return mark{}, fmt.Errorf("%.100q is not a mark: pass that of the last synced item, or none for a fresh copy", text)
}

// A Request says what to mirror. Use NewRequest to make one.
type Request struct {
	// Once ends the mirror after its first Synced.
	Once bool

	prefix string
	from   *mark // from is nil if the caller has no copy.
}

// NewRequest checks a prefix and the mark of the caller's copy, which is empty if there is none.
func NewRequest(prefix, from string) (Request, error) {
	r := Request{prefix: prefix}
	if strings.TrimSpace(from) != "" {
		m, err := parseMark(from)
		if err != nil {
			return r, err
		}
		r.from = &m
	}
	return r, signedanswer.CheckPrefix(prefix)
}

// markAt returns the mark of a copy that this request has made.
func (r *Request) markAt(c feed.Cursor, cluster []byte) mark {
	digest := sha256.Sum256([]byte(r.prefix))
	return mark{Cursor: c, cluster: nameOf(cluster), prefix: nameOf(digest[:])}
}

// staleFor returns why the caller's copy cannot be continued by a mirror that has the given mark, or "".
func (r *Request) staleFor(now mark) string {
	switch {
	case r.from == nil:
		return ReasonNew
	case r.from.cluster != now.cluster:
		return ReasonOtherCluster
	case r.from.prefix != now.prefix:
		return ReasonOtherPrefix
	}
	return ""
}
