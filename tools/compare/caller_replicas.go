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
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// callerName returns the name of the client that uses connection i.
func callerName(i int) string { return fmt.Sprint("caller", i) }

func putOperation(key, value string) []byte { return []byte("put " + key + " " + value) }

// A member is a client of the replicas. It has one plain call in flight at a time.
type member struct {
	cluster *config.Config
	name    string
	key     ed25519.PrivateKey // key is nil in a cluster without keys.
	number  uint64             // number is that of the latest plain call.
}

// loadMember reads the configuration and the key of the client with the given name from dir.
func loadMember(dir, name string) (*member, error) {
	cfg, err := config.Load(filepath.Join(dir, "pbft.yaml"))
	if err != nil {
		return nil, err
	}

	// Numbers that start at the current time are above those of all earlier loads.
	m := &member{cluster: cfg, name: name, number: uint64(time.Now().UnixMicro())}
	if cfg.Signed() {
		m.key, _, err = pbftclient.ReadKey(filepath.Join(dir, name+".pem"))
	}
	return m, err
}

// connectMember returns a Go client with the given name, whose files are in dir.
func connectMember(dir, name string) (*pbftclient.Client, error) {
	m, err := loadMember(dir, name)
	if err != nil {
		return nil, err
	}

	o := pbftclient.FromConfig(m.cluster)
	o.Key = m.key
	o.ClientID = m.name

	return pbftclient.New(o)
}

// dialReplicas returns a caller that uses the Go client.
func (l *targetLoad) dialReplicas(name string) (caller, error) {
	client, err := connectMember(l.Dir, name)
	if err != nil {
		return nil, err
	}

	get := func(ctx context.Context, key, _ string) error {
		result, err := client.Read(ctx, []byte("get "+key))
		if err != nil {
			return err
		}
		return l.checkValue(string(result.Value))
	}
	put := func(ctx context.Context, key, value string) error {
		result, err := client.Submit(ctx, putOperation(key, value))
		if err != nil {
			return err
		}
		return checkPut(pbftv1.ReplyStatus_REPLY_STATUS_OK, string(result.Value))
	}

	store := pbftkv.New(client)
	add := func(ctx context.Context, _, _ string) error {
		_, err := store.Add(ctx, counterKey, 1)
		return err
	}
	putAll := func(ctx context.Context, first, value string) error {
		var steps []pbftkv.Step
		for _, key := range l.keysFrom(first) {
			steps = append(steps, pbftkv.Put{Key: key, Value: []byte(value)})
		}
		_, err := store.Atomic(ctx, nil, steps...)
		return err
	}
	list := func(ctx context.Context, key, _ string) error {
		page, _, err := store.Page(ctx, l.prefixOf(key), pbftkv.PageOptions{Values: true})
		if err != nil {
			return err
		}
		return l.checkEntries(len(page))
	}

	history := func(ctx context.Context, key, _ string) error {
		found := errNoValue
		for item, err := range client.KeyHistory(ctx, key, "") {
			if err != nil {
				return err
			}
			if item.Kind == pbftclient.HistoryPut {
				found = l.checkValue(string(item.Value))
			}
		}
		return found
	}

	switch {
	case l.History:
		return history, nil
	case l.Steps > 0:
		return putAll, nil
	case l.Entries > 0:
		return list, nil
	case l.Reads:
		return get, nil
	case l.Counter:
		return add, nil
	}
	return put, nil
}

// dialPlainReplica returns a caller that sends JSON or unary gRPC to the primary.
func (l *targetLoad) dialPlainReplica(name string) (caller, error) {
	m, err := loadMember(l.Dir, name)
	if err != nil {
		return nil, err
	}

	primary := m.cluster.Nodes[l.Primary]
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
		return m.putWithJSON(l.dialJSON(scheme+primary.Addr(), secure)), nil
	}

	conn, err := dialGRPC(primary.Addr(), secure)
	if err != nil {
		return nil, err
	}
	stub := pbftv1.NewClientServiceClient(conn)
	return func(ctx context.Context, key, value string) error {
		answer, err := stub.Submit(ctx, m.nextPut(key, value))
		if err != nil {
			return err
		}
		return checkPut(answer.GetStatus(), string(answer.GetResult()))
	}, nil
}

// putWithJSON returns a caller that posts the member's puts to a replica.
func (m *member) putWithJSON(replica *jsonClient) caller {
	return func(ctx context.Context, key, value string) error {
		var answer struct {
			Status string
			Result []byte
		}
		if err := replica.post(ctx, "/v1/submit", nil, m.nextPut(key, value), &answer); err != nil {
			return err
		}
		return checkPut(replyStatus(answer.Status), string(answer.Result))
	}
}

// nextPut returns a request with the next number. If the member has a key, it signs as docs/reference/signing.md
// describes.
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
