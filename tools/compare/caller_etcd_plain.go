//go:build linux

package main

import (
	"context"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// dialPlainEtcd returns a caller that uses etcd's JSON gateway, or its generated stubs.
func (l *targetLoad) dialPlainEtcd() (caller, error) {
	secure, err := etcdTLS(l.Certificate)
	if err != nil {
		return nil, err
	}
	if l.Plain == plainJSON {
		return l.callerOf(etcdJSON{client: l.dialJSON(l.HTTP, secure)}), nil
	}

	_, address, _ := strings.Cut(l.Endpoint, "://")
	conn, err := dialGRPC(address, secure)
	if err != nil {
		return nil, err
	}
	return l.callerOf(etcdGRPC{stub: etcdserverpb.NewKVClient(conn)}), nil
}

// etcdJSON calls etcd's JSON gateway.
type etcdJSON struct{ client *jsonClient }

func (e etcdJSON) put(ctx context.Context, key, value string) error {
	var answer struct {
		Header struct {
			Revision int64 `json:"revision,string"`
		}
	}
	put := &etcdserverpb.PutRequest{Key: []byte(key), Value: []byte(value)}
	if err := e.client.post(ctx, "/v3/kv/put", nil, put, &answer); err != nil {
		return err
	}
	return checkRevision(answer.Header.Revision)
}

func (e etcdJSON) get(ctx context.Context, key string) (string, error) {
	var answer struct{ Kvs []struct{ Value []byte } }
	get := &etcdserverpb.RangeRequest{Key: []byte(key)} // Reads are linearizable by default.
	if err := e.client.post(ctx, "/v3/kv/range", nil, get, &answer); err != nil {
		return "", err
	}
	if len(answer.Kvs) == 0 {
		return "", errNoValue
	}
	return string(answer.Kvs[0].Value), nil
}

// etcdGRPC calls etcd through its generated stubs.
type etcdGRPC struct{ stub etcdserverpb.KVClient }

func (e etcdGRPC) put(ctx context.Context, key, value string) error {
	answer, err := e.stub.Put(ctx, &etcdserverpb.PutRequest{Key: []byte(key), Value: []byte(value)})
	if err != nil {
		return err
	}
	return checkRevision(answer.GetHeader().GetRevision())
}

func (e etcdGRPC) get(ctx context.Context, key string) (string, error) {
	answer, err := e.stub.Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(key)}) // Reads are linearizable by default.
	if err != nil {
		return "", err
	}
	if len(answer.GetKvs()) == 0 {
		return "", errNoValue
	}
	return string(answer.GetKvs()[0].GetValue()), nil
}
