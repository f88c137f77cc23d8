//go:build linux

package main

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// callerName returns the name of the client that uses connection i.
func callerName(i int) string { return fmt.Sprint("caller", i) }

func putOperation(key, value string) []byte { return []byte("put " + key + " " + value) }

// A member is a client of the replicas. It has one request in flight at a time.
type member struct {
	cluster *config.Config
	name    string
	key     ed25519.PrivateKey // key is nil in a cluster without keys.
	number  uint64             // number is that of the latest plain call.
}

// dialReplicas returns a caller for the client with the given name.
func (l *targetLoad) dialReplicas(ctx context.Context, name string) (caller, error) {
	cfg, err := config.Load(filepath.Join(l.Dir, "pbft.yaml"))
	if err != nil {
		return nil, err
	}

	// Numbers that start at the current time are above those of all earlier loads.
	m := &member{cluster: cfg, name: name, number: uint64(time.Now().UnixMicro())}
	if cfg.Signed() {
		if m.key, _, err = pbftclient.ReadKey(filepath.Join(l.Dir, name+".pem")); err != nil {
			return nil, err
		}
	}

	if l.Plain != "" {
		return m.dialPlain(&l.load)
	}
	return m.dial(ctx, l.Reads)
}

// dial returns a caller that uses the Go client.
func (m *member) dial(ctx context.Context, reads bool) (caller, error) {
	o := pbftclient.FromConfig(m.cluster)
	o.Key = m.key
	o.ClientID = m.name
	client, err := pbftclient.New(o)
	if err != nil {
		return nil, err
	}

	get := func(ctx context.Context, key, _ string) error {
		_, err := client.Read(ctx, []byte("get "+key))
		return err
	}
	put := func(ctx context.Context, key, value string) error {
		_, err := client.Submit(ctx, putOperation(key, value))
		return err
	}

	// The client connects on first use, and its handshakes should be over before the warm-up begins.
	if err := get(ctx, key(0), ""); err != nil {
		return nil, err
	}
	if reads {
		return get, nil
	}
	return put, nil
}

// dialPlain returns a caller that sends JSON or unary gRPC to replica 0, which is the first primary.
func (m *member) dialPlain(l *load) (caller, error) {
	primary := m.cluster.Nodes[0]
	scheme := "http://"
	var secure *tls.Config
	if m.key != nil {
		pinned, err := crypto.ParsePublicKey(primary.Key)
		if err != nil {
			return nil, err
		}
		scheme = "https://"
		secure = keys.Pinned(pinned)
		if err := keys.Present(secure, m.key, m.name); err != nil {
			return nil, err
		}
	}

	if l.Plain == plainJSON {
		body := func(key, value string) any { return m.nextPut(key, value) }
		return l.jsonCaller(scheme+primary.Addr()+"/v1/submit", secure, body), nil
	}

	conn, err := dialGRPC(primary.Addr(), secure)
	if err != nil {
		return nil, err
	}
	stub := pbftv1.NewClientServiceClient(conn)
	return func(ctx context.Context, key, value string) error {
		_, err := stub.Submit(ctx, m.nextPut(key, value))
		return err
	}, nil
}

// nextPut returns a request with the next number. If the member has a key, it signs as docs/signing.md describes.
func (m *member) nextPut(key, value string) *pbftv1.SubmitRequest {
	m.number++
	put := &pbftv1.SubmitRequest{Client: m.name, Number: m.number, Op: putOperation(key, value)}
	if m.key == nil {
		return put
	}

	group := request.Group{
		Client:  m.name,
		Session: request.SessionOfData(m.cluster.ClusterID, put.Op),
		Requests: []request.Request{
			{Number: m.number, Kind: request.KindOperation, Op: put.Op, ClientTime: request.NoClientTime},
		},
	}
	signed := crypto.SignedBytes(m.cluster.ClusterID, crypto.TagGroup, group.AppendSigned(nil))
	put.Signature = slices.Concat(keys.Public(m.key), ed25519.Sign(m.key, signed))
	return put
}
