package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/keyhistory"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// KeyHistory streams the changes of an entry.
func (h Queries) KeyHistory(
	in *pbftv1.KeyHistoryRequest, out grpc.ServerStreamingServer[pbftv1.KeyHistoryResponse],
) error {
	s := h.s
	r, err := s.historyRequest(out.Context(), in.GetKey(), in.GetFrom())
	if err != nil {
		return err
	}

	return s.following.serveGRPC(out.Context(), s.historyOutflow(r, func(items []keyhistory.Item) error {
		response := &pbftv1.KeyHistoryResponse{}
		for _, x := range items {
			item := &pbftv1.HistoryItem{
				Kind: pbftv1.HistoryItemKind(x.Kind), Resume: x.Resume.String(), TimeUs: x.TimeUS,
				Client: x.Client, Number: x.Number, Organisation: x.Organisation, Cause: x.Cause, Value: x.Value,
				First: x.First, Last: x.Last, Searched: x.Searched,
			}
			if x.Kind == keyhistory.Put || x.Kind == keyhistory.Delete {
				item.Position = x.Position.String()
			}
			response.Items = append(response.Items, item)
		}
		return out.Send(response)
	}))
}

// historyRoute returns the HTTP route of a key's history.
func (s *Server) historyRoute() route {
	params := map[string]uint64{"key": anyText, "key_base64": anyText, "from": anyText}
	return route{
		method: http.MethodGet, rpc: pbftv1.ClusterService_KeyHistory_FullMethodName,
		params: params, stream: s.serveKeyHistory,
	}
}

// serveKeyHistory streams the changes of an entry as one JSON object per line.
func (s *Server) serveKeyHistory(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	key, err := keyInQuery(query)
	if err != nil {
		writeError(w, err)
		return
	}
	wanted, err := s.historyRequest(r.Context(), []byte(key), query.Get("from"))
	if err != nil {
		writeError(w, err)
		return
	}

	out := newLineWriter(w)
	s.following.serveLines(out, r, s.historyOutflow(wanted, func(items []keyhistory.Item) error {
		return out.write(keyhistory.AppendLines(nil, wanted.Key, items))
	}))
}

// keyInQuery returns the key that the parameters of a URL name.
func keyInQuery(query url.Values) (string, error) {
	var text, encoded *string
	if query.Has("key") {
		text = new(query.Get("key"))
	}
	if query.Has("key_base64") {
		encoded = new(query.Get("key_base64"))
	}

	if text == nil && encoded == nil { // The history of the empty key would pass for that of the one that was meant.
		return "", Invalid("key", "is missing: name the entry, as in /v1/history?key=greeting")
	}
	return keyIn("key", text, encoded)
}

// historyRequest checks a call's fields, and its caller's rights.
func (s *Server) historyRequest(ctx context.Context, key []byte, from string) (keyhistory.Request, error) {
	if err := signedanswer.CheckKey(key); err != nil {
		return keyhistory.Request{}, Invalid("key", "%v", err)
	}
	if len(key) == 0 && s.HostsKV() {
		return keyhistory.Request{}, Invalid("key", "must not be empty, because kv has no such key")
	}

	r, err := keyhistory.NewRequest(key, from)
	if err != nil {
		return r, Invalid("from", "%v", err)
	}
	return r, s.gate.MaySeeWrites(ctx)
}

// historyOutflow returns the stream that passes the items of a key's history to send.
func (s *Server) historyOutflow(r keyhistory.Request, send func([]keyhistory.Item) error) outflow {
	produce := func(ctx context.Context, pass passer) error {
		err := keyhistory.Run(ctx, clusterSource{s}, r, func(items []keyhistory.Item) error {
			if err := s.gate.MaySeeWritesNow(ctx); err != nil { // The stream itself watches only one of the rights.
				return err
			}

			size := 0
			for i := range items {
				size += items[i].Bytes()
			}
			return pass(size, func() error { return send(items) })
		})
		if errors.Is(err, keyhistory.ErrFuture) {
			return Invalid("from", "%v", err)
		}
		return cmp.Or(err, errEnoughSent)
	}
	return outflow{right: request.RightHistory, finite: true, produce: produce}
}
