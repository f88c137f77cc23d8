package signedanswer

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/history/feed"
)

func TestASignerThatIsAheadEncodesOnlyTheRequestedRange(t *testing.T) {
	at, until := feed.Position{Batch: 2}, feed.Position{Batch: 3}
	page := feed.Page{From: feed.First, Next: feed.Position{Batch: 9}, Entries: []feed.Entry{
		{Position: at, TimeUS: 7, Topic: "t", Value: []byte("v")}, {Position: until, Topic: "later"},
	}}
	want := strings.ReplaceAll("00 0000000000000003 00000000 00000001 0000000000000002 00000000 0000000000000007 "+
		"00000000 0000000000000000 00000000 0000000174 0000000176 00 0000000000000000", " ", "")
	if got := hex.EncodeToString(EncodePage(page, until)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if string(EncodePage(page, page.From.Next())) != string(EncodePage(page, page.Next)) {
		t.Error("a peer got a signer to end a page within a batch")
	}
	if got := EncodePage(page, page.From); got[0] == pageNothingNew {
		t.Error("a peer got a signer to say that there is nothing new")
	}
}
