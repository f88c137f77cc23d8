package gateway

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// rightToMirror returns the rights, any one of which lets a caller have entries and changes. Those bypass the
// application's checks of its readers, as a backup does, but kv has no such checks. Its readers must not see the
// changes from before their grants, whose dates the replica takes from the audit trail.
func (s *Server) rightToMirror() request.Rights {
	replica, ok := s.backend.(Selector)
	if ok && replica.RunsKV() && s.config().RulesVersion >= rules.AuditSince {
		return request.RightQuery | request.RightBackup
	}
	return request.RightBackup
}

// Mirror streams the entries under a prefix, and then their changes.
func (a api) Mirror(in *pbftv1.MirrorRequest, out grpc.ServerStreamingServer[pbftv1.MirrorResponse]) error {
	if err := a.may(out.Context(), a.rightToMirror()); err != nil {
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

	return a.following.serveGRPC(out.Context(), a.mirrorOutflow(r, heartbeat, func(items []mirror.Item) error {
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
	return route{method: http.MethodGet, params: params, stream: s.serveMirror}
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
			writeError(w, invalid("once", "must be true or false, got %.40q", query.Get("once")))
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
		return mirror.Request{}, invalid("prefix", "%v", err)
	}
	r, err := mirror.NewRequest(prefix, from)
	if err != nil {
		return r, invalid("from", "%v", err)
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
		right: s.rightToMirror(), finite: r.Once, produce: produce,
		heartbeat: heartbeat, beat: func() error { return send(nil) },
	}
}

// Changes implements mirror.Source.
func (c clusterSource) Changes(ctx context.Context, s feed.Selection, from feed.Cursor) iter.Seq2[feed.Page, error] {
	return func(yield func(feed.Page, error) bool) {
		errStopped := errors.New("the mirror has stopped following")
		err := c.s.role.resume(ctx, s, from, func(p *feed.Page) error {
			if !yield(*p, nil) {
				return errStopped
			}
			return nil
		})
		if !errors.Is(err, errStopped) {
			yield(feed.Page{}, err)
		}
	}
}
