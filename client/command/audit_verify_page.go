package command

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/wire"
)

// pageJSON is the part of verify's output that shows a page. Its lines are those that dump, mirror and list print.
type pageJSON struct {
	Covers string            `json:"covers"` // Covers says which keys or positions the page covers.
	Lines  []json.RawMessage `json:"lines"`  // Lines holds the lines that dump, mirror or list would print.
}

// pageIn returns the page that an answer proves, or nil if it has none.
func pageIn(a *pbftv1.Answer) *pageJSON {
	decode := feedPageIn
	if a.GetSubject() == pbftv1.Subject_SUBJECT_STATE {
		decode = statePageIn
	} else if signedanswer.Feeds[a.GetSubject()] == 0 {
		return nil
	}

	covers, lines, err := decode(a)
	if errors.Is(err, feed.ErrOtherHistory) {
		covers = "nothing, because the position belongs to another history"
	} else if err != nil {
		return nil
	}

	page := &pageJSON{Covers: covers, Lines: []json.RawMessage{}}
	for line := range bytes.Lines(lines) {
		page.Lines = append(page.Lines, bytes.TrimSpace(line))
	}
	return page
}

func feedPageIn(a *pbftv1.Answer) (covers string, lines []byte, err error) {
	q, err := signedanswer.ParsePageQuery(a.GetSubject(), a.GetOp())
	if err != nil {
		return "", nil, err
	}
	page, err := signedanswer.DecodePage(a.GetResult(), q.From)
	if err != nil {
		return "", nil, err
	}

	covers = fmt.Sprintf("the positions from %v up to, but not including, %v", page.From, page.Next)
	if page.From == page.Next {
		covers = fmt.Sprintf("nothing, because the feed had not reached %v", page.From)
	}
	return covers, wire.AppendFeedLines(nil, signedanswer.Feeds[a.GetSubject()], &page), nil
}

func statePageIn(a *pbftv1.Answer) (covers string, lines []byte, err error) {
	q, err := signedanswer.ParseStateQuery(a.GetOp())
	if err != nil {
		return "", nil, err
	}
	page, err := signedanswer.DecodeState(a.GetResult(), &q)
	if err != nil {
		return "", nil, err
	}

	covers = fmt.Sprintf("the keys with the prefix %+q after batch %d, from %+q", q.Prefix, page.At.Seen(), q.Start)
	if page.Next != nil {
		covers += fmt.Sprintf(" up to, but not including, %+q", page.Next)
	}
	if q.Shape == signedanswer.OnlyStart {
		covers = fmt.Sprintf("the key %+q after batch %d", q.Start, page.At.Seen())
	}

	// A page of keys has empty values, which must not pass for the real ones.
	all := new(bytes.Buffer)
	for key, value := range page.Entries {
		if q.Shape != signedanswer.KeysOnly {
			all.Write(mirror.AppendLines(nil, []mirror.Item{{Kind: mirror.Put, Key: key, Value: value}}))
		} else if err := cli.WriteJSON(all, listedKeyJSON{Text: cli.Text(key), Base64: key}); err != nil {
			return "", nil, err
		}
	}
	return covers, all.Bytes(), nil
}

func (p *pageJSON) describe(b *bytes.Buffer) {
	fmt.Fprintf(b, "page: %s\n", p.Covers)
	for _, line := range p.Lines {
		fmt.Fprintf(b, "%s\n", line)
	}
}
