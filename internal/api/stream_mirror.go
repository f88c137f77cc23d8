package api

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
)

// Mirror streams the entries under a prefix, and then their changes.
func (h Queries) Mirror(in *pbftv1.MirrorRequest, out grpc.ServerStreamingServer[pbftv1.MirrorResponse]) error {
	s := h.s
	if err := s.gate.May(out.Context(), s.gate.RightToMirror()); err != nil {
		return err
	}

	heartbeat, err := heartbeatOf(in.GetHeartbeatSeconds())
	if err != nil {
		return err
	}
	r, err := mirrorRequest(string(in.GetPrefix()), in.GetFrom())
	if err != nil {
		return err
	}
	r.Once = in.GetOnce()

	return s.following.serveGRPC(out.Context(), s.mirrorOutflow(r, heartbeat, func(items []mirror.Item) error {
		response := &pbftv1.MirrorResponse{}
		for _, item := range items {
			response.Items = append(response.Items, &pbftv1.MirrorItem{
				Kind: pbftv1.MirrorItemKind(item.Kind), Key: item.Key, Value: item.Value,
				Batch: item.Batch, Mark: item.Mark, Reason: item.Reason,
			})
		}
		return out.Send(response)
	}))
}

// mirrorRoute returns the HTTP route of a mirror.
func (s *Server) mirrorRoute() route {
	params := map[string]uint64{
		"prefix": anyText, "from": anyText, "once": anyText, "heartbeat_seconds": maxHeartbeatSeconds,
	}
	return route{
		method: http.MethodGet, rpc: pbftv1.ClusterService_Mirror_FullMethodName,
		params: params, stream: s.serveMirror,
	}
}

// serveMirror streams a mirror as one JSON object per line.
func (s *Server) serveMirror(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	wanted, err := mirrorRequest(query.Get("prefix"), query.Get("from"))
	if err != nil {
		writeError(w, err)
		return
	}
	if query.Has("once") {
		if wanted.Once, err = strconv.ParseBool(cmp.Or(query.Get("once"), "true")); err != nil {
			writeError(w, Invalid("once", "must be true or false, got %.40q", query.Get("once")))
			return
		}
	}

	out := newLineWriter(w)
	s.following.serveLines(out, r, s.mirrorOutflow(wanted, heartbeatIn(query), func(items []mirror.Item) error {
		if len(items) == 0 {
			return out.write([]byte(`{"type":"heartbeat"}` + "\n"))
		}
		return out.write(mirror.AppendLines(nil, items))
	}))
}

func mirrorRequest(prefix, from string) (mirror.Request, error) {
	if err := signedanswer.CheckPrefix(prefix); err != nil {
		return mirror.Request{}, Invalid("prefix", "%v", err)
	}
	r, err := mirror.NewRequest(prefix, from)
	if err != nil {
		return r, Invalid("from", "%v", err)
	}
	return r, nil
}

// mirrorOutflow returns the stream that passes a mirror's items to send. A heartbeat has no items.
func (s *Server) mirrorOutflow(r mirror.Request, heartbeat time.Duration, send func([]mirror.Item) error) outflow {
	produce := func(ctx context.Context, pass passer) error {
		err := mirror.Run(ctx, clusterSource{s}, r, func(items []mirror.Item) error {
			size := 0
			for i := range items {
				size += items[i].Bytes()
			}
			return pass(size, func() error { return send(items) })
		})
		return cmp.Or(err, errEnoughSent)
	}
	return outflow{
		right: s.gate.RightToMirror(), finite: r.Once, produce: produce,
		heartbeat: heartbeat, beat: func() error { return send(nil) },
	}
}
