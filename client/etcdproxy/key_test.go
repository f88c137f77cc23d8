//go:build !quick

package etcdproxy

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// succession lets a proxy that starts with the lab's present key find the next one beside the given file.
func (l *lab) succession(file string) *door.Succession {
	o := pbftclient.FromConfig(l.Config)
	o.Signer = l.key
	o.ClientID = l.name
	Configure(&o)
	read := func(file string) (keys.Signer, error) { return keys.ReadKey(file) }
	return &door.Succession{File: file, Read: read, Options: o, Config: l.Config}
}

// replaceKey creates a key in a file, and grants it the proxies' name.
func (l *lab) replaceKey(file string) {
	l.key = must(keys.MakeClient(file, l.name))(l.t)
	l.grant(request.RightSubmit, 4)
}

func TestWatchesAndTokensOutlastAChangeOfTheKey(t *testing.T) {
	withKeys(t, 3, func(t *testing.T, l *lab) {
		file := filepath.Join(t.TempDir(), "web.pem")
		p, _ := l.startWithTTL(Options{Succession: l.succession(file)}, time.Hour)
		ctx := metadata.AppendToOutgoingContext(t.Context(), "token", p.logIn("root"), "hasleader", "true")
		put := func() error {
			_, err := p.Put(ctx, &pb.PutRequest{Key: []byte("k")})
			return err
		}

		watch := must(pb.NewWatchClient(p.conn).Watch(ctx))(t)
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}
		must(0, watch.Send(&pb.WatchRequest{RequestUnion: create}))(t)
		must(watch.Recv())(t)

		// The key arrives late, but in time.
		l.replaceKey(file + ".late")
		for range 3 {
			wantError(t, put(), codes.Unavailable, "looking for another")
			time.Sleep(2 * time.Second)
		}
		p.want(503, "looking for another", "/readyz", "")
		must(0, os.Rename(file+".late", file+keys.Next))(t)
		time.Sleep(time.Second)

		p.want(200, "ok", "/readyz", "")
		must(0, put())(t)
		if events := must(watch.Recv())(t).GetEvents(); len(events) != 1 || events[0].GetKv().GetVersion() != 1 {
			t.Errorf("the watch got %v, want the only put that was executed", events)
		}

		// In the end, a caller must get a token that a restarted proxy accepts too.
		time.Sleep(5 * time.Minute)
		wantError(t, put(), codes.Unauthenticated, "invalid auth token")
		ctx = metadata.AppendToOutgoingContext(t.Context(), "token", p.logIn("root"))
		must(0, put())(t)

		l.replaceKey(file + ".lost")
		time.Sleep(12 * time.Second)
		wantError(t, put(), codes.PermissionDenied, "operator must")
	})
}

func TestAProxyStartsWithItsNextKeyOrNotAtAll(t *testing.T) {
	withKeys(t, 3, func(t *testing.T, l *lab) {
		file := filepath.Join(t.TempDir(), "web.pem")
		replaced := l.key
		l.replaceKey(file + keys.Next)
		l.key = replaced

		must(l.tryStart(Options{Succession: l.succession(file)}))(t).put("k", "v")
		if _, err := l.tryStart(Options{Succession: l.succession(file + ".other")}); !isRejection(err) {
			t.Errorf("without a next key, got %v", err)
		}
	})
}
