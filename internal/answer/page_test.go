package answer

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/feed"
)

func TestASignerThatIsAheadEncodesOnlyTheRequestedRange(t *testing.T) {
	at := feed.Position{Batch: 2}
	page := feed.Page{From: feed.First, Next: feed.Position{Batch: 9}, Entries: []feed.Entry{
		{Position: at, TimeUS: 7, Topic: "t", Value: []byte("v")}, {Position: at.Next(), Topic: "later"},
	}}
	want := strings.ReplaceAll("00 0000000000000002 00000001 00000001 0000000000000002 00000000 0000000000000007 "+
		"00000000 0000000000000000 00000000 0000000174 0000000176 00 0000000000000000", " ", "")
	if got := hex.EncodeToString(EncodePage(page, at.Next())); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := EncodePage(page, page.From); got[0] == pageNothingNew {
		t.Error("a peer got a signer to say that there is nothing new")
	}
}
