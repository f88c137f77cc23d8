package keyhistory

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/wire"
)

// AppendLines appends one line of JSON for each item (docs/feeds.md#who-changed-an-entry). The lines are printable
// ASCII.
func AppendLines(b, key []byte, items []Item) []byte {
	for i := range items {
		switch item := &items[i]; item.Kind {
		case Put, Delete:
			b = appendChange(b, key, item)
		case Gap:
			b = fmt.Appendf(b, `{"type":"gap","gap":{"first":%d,"last":%d}`, item.First, item.Last)
		case Progress:
			b = fmt.Appendf(b, `{"type":"progress","progress":{"first":%d,"last":%d,"searched":%d}`,
				item.First, item.Last, item.Searched)
		case End:
			b = fmt.Appendf(b, `{"type":"end","end":{"first":%d,"last":%d}`, item.First, item.Last)
		}
		b = fmt.Appendf(b, `,"resume":"%v"}`+"\n", items[i].Resume)
	}
	return b
}

func appendChange(b, key []byte, item *Item) []byte {
	b = wire.AppendChangeFields(append(b, '{'), item.Kind == Put, key, item.Value)
	b = fmt.Appendf(b, `,"position":"%v"`, item.Position)
	b = wire.AppendTimeField(b, item.TimeUS)
	if item.Client == "" {
		return wire.AppendTextField(b, "cause", item.Cause)
	}

	if item.Organisation != "" {
		b = wire.AppendTextField(b, "organisation", item.Organisation)
	}
	b = wire.AppendTextField(b, "client", item.Client)
	return fmt.Appendf(b, `,"number":%d`, item.Number)
}
