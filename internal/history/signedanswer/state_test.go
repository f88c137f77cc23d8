package signedanswer

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/history/feed"
)

var sampleCursor = feed.Cursor{
	Position: feed.Position{Batch: 13}, Stamp: feed.Stamp{Era: 0x0a1b2c3d00000001, TimeUS: 7},
}

func TestTheBytesOfAPageOfTheStateAreFrozen(t *testing.T) {
	want := strings.ReplaceAll("00 000000000000000c 0a1b2c3d00000001 0000000000000007 00 00000000 "+
		"00000001 000000016b 0000000176", " ", "")
	page, err := EncodeState(&StateQuery{}, sampleCursor, func(yield func(key, value []byte) bool) {
		yield([]byte("k"), []byte("v"))
	})
	if got := hex.EncodeToString(page); err != nil || got != want {
		t.Errorf("got %s, want %s: %v", got, want, err)
	}
}

func TestLongKeysDoNotMakeTheNextQuestionTooLarge(t *testing.T) {
	// The first ten keys differ only at their ends, so the page cannot end between them.
	page, err := EncodeState(&StateQuery{}, sampleCursor, func(yield func(key, value []byte) bool) {
		for i := 0; yield(fmt.Appendf(nil, "%d%5000d", i/10, i%10), make([]byte, feed.PageBytes/4)); i++ {
		}
	})
	if err != nil {
		t.Fatal(err)
	}

	decoded, err := DecodeState(page, &StateQuery{})
	if err != nil || string(decoded.Next) != "1" || decoded.At != sampleCursor {
		t.Errorf("the page is at %v and ends before %.20q, want 1: %v", decoded.At, decoded.Next, err)
	}
}

func FuzzPages(f *testing.F) {
	f.Add(EncodeNow(sampleCursor))
	f.Add((&StateQuery{After: sampleCursor, Prefix: "a", Start: []byte("ab")}).Op())
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = DecodePage(data, sampleCursor)
		if q, err := ParseStateQuery(data); err == nil && !strings.HasPrefix(string(q.Start), q.Prefix) {
			t.Errorf("the start %q lies outside the prefix %q", q.Start, q.Prefix)
		}

		if page, err := DecodeState(data, &StateQuery{}); err == nil {
			size := 0
			for key, value := range page.Entries {
				size += 8 + len(key) + len(value)
			}
			if size > len(data) {
				t.Errorf("%d bytes have become %d", len(data), size)
			}
		}
	})
}

func TestAQueryForTheStateEndsWithAValidLimitOrWithNone(t *testing.T) {
	plain := (&StateQuery{After: sampleCursor, Prefix: "a", Start: []byte("a")}).Op()
	for suffix, valid := range map[string]bool{ //maporder: each by itself
		"": true, "\x00\x00\x00\x01\x02": true, "\x00\x00\x03\xe8\x00": true,
		"\x00\x00\x00\x00\x00": false, "\x00\x00\x03\xe9\x00": false, "\x00\x00\x00\x01\x03": false,
		"\x00\x00\x00\x01": false, "\x00\x00\x00\x01\x00\x00": false, "\x01": false,
	} {
		op := string(plain) + suffix
		q, err := ParseStateQuery([]byte(op))
		if (err == nil) != valid || (valid && string(q.Op()) != op) {
			t.Errorf("the suffix %q gave %+v and the error %v, want it to be valid: %t", suffix, q, err, valid)
		}
	}
}
