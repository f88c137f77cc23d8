package mirror

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/wire"
)

// AppendLines appends one line of JSON for each item (docs/feeds.md). The lines are printable ASCII.
func AppendLines(b []byte, items []Item) []byte {
	for i := range items {
		switch item := &items[i]; item.Kind {
		case Reset:
			b = fmt.Appendf(b, `{"type":"reset","reason":%q`, item.Reason)
		case Synced:
			b = fmt.Appendf(b, `{"type":"synced","batch":%d,"mark":%q`, item.Batch, item.Mark)
		case Put, Delete:
			b = wire.AppendChangeFields(append(b, '{'), item.Kind == Put, item.Key, item.Value)
		}
		b = append(b, "}\n"...)
	}
	return b
}
