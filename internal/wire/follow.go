package wire

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
)

// MaxPageMessage bounds the size of a pbft.v1.FollowResponse, in bytes. The last entry of a page may have an operation
// of almost 64 MiB, which is the highest max_batch_bytes, and a result of 4 MiB.
const MaxPageMessage = 70 << 20

// StreamBytes is the amount of data after which a replica ends a client's stream of pages, so that the client has to
// ask for more. gRPC would otherwise buffer a whole flow-control window from each replica for a follower that is slow.
// A server knows a client's stream by this limit, so it must not change.
const StreamBytes = 2 << 20

// FollowRequest returns the request for a feed from the given position. If limit is not 0, the stream ends after
// about that many bytes.
func FollowRequest(kind feed.Kind, from feed.Position, limit uint32) *pbftv1.FollowRequest {
	return &pbftv1.FollowRequest{Feed: pbftv1.Feed(kind), From: positionMessage(from), LimitBytes: limit}
}

func positionMessage(p feed.Position) *pbftv1.FeedPosition {
	return &pbftv1.FeedPosition{Batch: p.Batch, Index: p.Index}
}

// PositionOf returns the position that a message holds.
func PositionOf(m *pbftv1.FeedPosition) feed.Position {
	return feed.Position{Batch: m.GetBatch(), Index: m.GetIndex()}
}

// CursorOf returns the position that a message holds, with any stamp.
func CursorOf(m *pbftv1.FeedPosition) (feed.Cursor, error) {
	c := feed.Cursor{Position: PositionOf(m)}
	switch stamp := m.GetStamp(); len(stamp) {
	case 0:
	case feed.StampSize:
		c.Stamp = feed.ReadStamp(new(crypto.NewReader(stamp)))
	default:
		return c, fmt.Errorf("its stamp must have %d bytes, as in the field next, got %d", feed.StampSize, len(stamp))
	}
	return c, nil
}

// FollowResponse returns the message for a page. The message aliases the page.
func FollowResponse(p *feed.Page) *pbftv1.FollowResponse {
	out := &pbftv1.FollowResponse{Next: positionMessage(p.Next), Gap: p.Gap, Resume: p.Resume().String()}
	if p.Stamp != (feed.Stamp{}) {
		out.Next.Stamp = p.Stamp.Append(nil)
	}

	for i := range p.Entries {
		e := &p.Entries[i]
		m := &pbftv1.FeedEntry{
			Position:    positionMessage(e.Position),
			TimeUs:      e.TimeUS,
			Client:      e.Client,
			Number:      e.Number,
			Op:          e.Op,
			Topic:       e.Topic,
			Value:       e.Value,
			NoResult:    e.NoResult,
			OmittedSize: e.Size,
		}
		if e.Size > 0 {
			m.OmittedDigest = e.Digest[:]
		}
		out.Entries = append(out.Entries, m)
	}
	return out
}

// ParsePage decodes and checks a pbft.v1.FollowResponse that begins at the given position.
func ParsePage(message []byte, from feed.Position) (feed.Page, error) {
	// Count the entries first, because two bytes on the wire would become hundreds in memory.
	entries, _ := countMessages(message, fieldPageEntries) // Unmarshal reports a malformed message.
	if err := atMost("entries", entries, feed.MaxEntries); err != nil {
		return feed.Page{}, err
	}

	var in pbftv1.FollowResponse
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(message, &in); err != nil {
		return feed.Page{}, fmt.Errorf("decoding a page: %w", err)
	}

	p := feed.Page{From: from, Next: PositionOf(in.GetNext()), Gap: in.GetGap(), Entries: make([]feed.Entry, 0, entries)}
	if in.GetResume() != "" && !p.Gap {
		end, err := feed.ParseCursor(in.GetResume())
		if err != nil {
			return feed.Page{}, fmt.Errorf("decoding a page: %w", err)
		}
		if end.Stamped() {
			p.Stamp = end.Stamp
		}
	}

	for _, m := range in.GetEntries() {
		e := feed.Entry{
			Position: PositionOf(m.GetPosition()),
			TimeUS:   m.GetTimeUs(),
			Era:      p.Stamp.Era,
			Client:   m.GetClient(),
			Number:   m.GetNumber(),
			Op:       m.GetOp(),
			Topic:    m.GetTopic(),
			Value:    m.GetValue(),
			NoResult: m.GetNoResult(),
			Size:     m.GetOmittedSize(),
		}
		if digest := m.GetOmittedDigest(); len(digest) == len(e.Digest) {
			e.Digest = crypto.Digest(digest)
		}
		p.Entries = append(p.Entries, e)
	}

	return p, p.Check()
}

// AppendFeedLines appends one line of JSON for each entry of a page, or a single line if the page is a gap
// (docs/feeds.md). The lines are printable ASCII, so they are safe to show on a terminal.
func AppendFeedLines(b []byte, kind feed.Kind, p *feed.Page) []byte {
	if p.Gap {
		return fmt.Appendf(b, `{"gap":{"first":%d,"last":%d},"next":"%[3]v","resume":"%[3]v"}`+"\n",
			p.From.Batch, p.Next.Batch-1, p.Resume())
	}

	for i := range p.Entries {
		b = appendFeedLine(b, kind, &p.Entries[i])
	}
	return b
}

// feedTimeLayout is RFC 3339 in UTC, with microseconds.
const feedTimeLayout = "2006-01-02T15:04:05.000000Z"

func appendFeedLine(b []byte, kind feed.Kind, e *feed.Entry) []byte {
	b = fmt.Appendf(b, `{"position":"%v","next":"%[2]s","resume":"%[2]s"`, e.Position, e.Resume().String())
	b = AppendTimeField(b, e.TimeUS)

	if kind == feed.Changes {
		b = AppendChangeFields(append(b, ','), e.Topic == feed.Put, e.Op, e.Value)
		return append(b, "}\n"...)
	}

	valueName := "result"
	if kind == feed.Events {
		valueName = "data"
		b = AppendTextField(b, "topic", e.Topic)
	} else {
		b = AppendTextField(b, "client", e.Client)
		b = append(b, `,"number":`...)
		b = strconv.AppendUint(b, e.Number, 10)
		b = appendBytesFields(b, "op", e.Op)
	}

	switch {
	case e.NoResult:
		b = append(b, `,"no_result":true`...)
	case e.Size > 0:
		b = fmt.Appendf(b, `,"omitted":{"size":%d,"digest":"%s"}`, e.Size, e.Digest.Hex())
	default:
		b = appendBytesFields(b, valueName, e.Value)
	}
	return append(b, "}\n"...)
}

// AppendTimeField appends a comma, and the JSON field "time".
func AppendTimeField(b []byte, timeUS int64) []byte {
	b = time.UnixMicro(timeUS).UTC().AppendFormat(append(b, `,"time":"`...), feedTimeLayout)
	return append(b, '"')
}

// AppendTextField appends a comma, and a JSON field whose value is text.
func AppendTextField(b []byte, name, text string) []byte {
	b = append(append(append(b, `,"`...), name...), `":`...)
	return appendASCII(b, text)
}

// AppendChangeFields appends the JSON fields that describe a put or a delete.
func AppendChangeFields(b []byte, put bool, key, value []byte) []byte {
	if !put {
		return appendBytesFields(append(b, `"type":"delete"`...), "key", key)
	}
	b = appendBytesFields(append(b, `"type":"put"`...), "key", key)
	return appendBytesFields(b, "value", value)
}

// appendBytesFields appends data as up to two JSON fields. The field <name> holds it as text, and is omitted if data is
// not UTF-8. The field <name>_base64 is always present.
func appendBytesFields(b []byte, name string, data []byte) []byte {
	if utf8.Valid(data) {
		b = AppendTextField(b, name, string(data))
	}

	b = fmt.Appendf(b, `,"%s_base64":"`, name)
	b = base64.StdEncoding.AppendEncode(b, data)
	return append(b, '"')
}
