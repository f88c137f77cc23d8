//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	mathrand "math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
)

// churnPause is the longest pause before a put of churnCall. Without it, the writers would march in step, and the key
// would change only once in each round trip.
const churnPause = 50 * time.Millisecond

// generate is the generator for Go. It carries out orders until its input ends.
func generate(input io.Reader, output io.Writer) error {
	in := json.NewDecoder(input)
	out := json.NewEncoder(output)
	if err := out.Encode(struct{}{}); err != nil {
		return err
	}

	stores := map[connection]store{}
	for in.More() {
		var o order
		err := in.Decode(&o)
		if err == nil && stores[o.connection] == nil {
			stores[o.connection], err = o.open()
		}
		if err != nil {
			return err
		}

		stop := o.start(context.Background(), stores[o.connection])
		if err := errors.Join(out.Encode(struct{}{}), in.Decode(new(struct{})), out.Encode(stop())); err != nil {
			return err
		}
	}
	return nil
}

// start starts the callers, and waits for their first calls. It returns a function that stops them.
func (o *order) start(ctx context.Context, s store) (stop func() record) {
	var mu sync.Mutex // mu guards r.
	r := record{Errors: map[string]int{}}
	note := func(caller int) {
		began := monotonicMicroseconds()
		err := o.call(ctx, s, caller)
		ended := monotonicMicroseconds()
		if err != nil {
			time.Sleep(errorPause)
		}

		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			r.Errors[err.Error()]++
			return
		}
		r.Calls = append(r.Calls, [2]int64{began, ended})
	}

	var answered, running sync.WaitGroup
	var stopped atomic.Bool
	answered.Add(len(o.Fillers))
	for caller := range o.Fillers {
		running.Go(func() {
			for range max(o.Count, 1) {
				note(caller)
			}
			answered.Done()

			for o.Count == 0 && !stopped.Load() {
				note(caller)
			}
		})
	}

	answered.Wait()
	return func() record {
		stopped.Store(true)
		running.Wait()
		return r
	}
}

// call makes one call for the caller with the given index.
func (o *order) call(ctx context.Context, s store, caller int) error {
	k := key(mathrand.IntN(o.Keys))
	filler := o.Fillers[caller]

	switch o.Call {
	case putCall:
		return s.put(ctx, k, k+filler)
	case fillCall:
		return s.put(ctx, key(caller), key(caller)+filler)
	case churnCall:
		time.Sleep(mathrand.N(churnPause))
		return s.put(ctx, k, k+(rand.Text() + filler)[:len(filler)])
	case lockCall:
		return s.lock(ctx, "lock/"+rand.Text())
	}

	value, err := s.get(ctx, k)
	if err == nil && (len(value) != len(k+filler) || !strings.HasPrefix(value, k)) {
		return errors.New("a get did not return the value of its key")
	}
	return err
}

// A store is a client that many callers share.
type store interface {
	entrance
	// lock takes a lock, and releases it.
	lock(ctx context.Context, key string) error
}

// open returns a new client, which stays open until the generator exits.
func (c connection) open() (store, error) {
	switch {
	case c.Proxy != "":
		return proxyJSON{client: new(load).dialJSON("http://"+c.Proxy, nil)}, nil
	case c.URL != "":
		return openEtcd(c.Certificate, c.URL)
	case !c.Service:
		client, err := connectMember(".", c.ClientID)
		return goStore{kv: pbftkv.New(client)}, err
	}

	client, err := pbftclient.Open("pbft.yaml", c.ClientID+".pem")
	return goStore{kv: pbftkv.New(client)}, err
}

// goStore calls the replicas through the Go client.
type goStore struct{ kv *pbftkv.Store }

func (s goStore) put(ctx context.Context, key, value string) error {
	return s.kv.Once(rand.Text()).Put(ctx, key, []byte(value))
}

func (s goStore) get(ctx context.Context, key string) (string, error) {
	value, _, err := s.kv.Get(ctx, key)
	return string(value), err
}

func (s goStore) lock(ctx context.Context, key string) error {
	lock, err := s.kv.Lock(ctx, key, pbftkv.LockOptions{})
	if err != nil {
		return err
	}
	return lock.Unlock(ctx)
}

// etcdStore calls etcd through its Go client.
type etcdStore struct {
	client  *clientv3.Client
	session func() (*concurrency.Session, error) // session holds the lease that all the client's locks share.
}

func openEtcd(certificate, url string) (store, error) {
	client, err := connect(certificate, url)
	session := sync.OnceValues(func() (*concurrency.Session, error) { return concurrency.NewSession(client) })
	return etcdStore{client: client, session: session}, err
}

func (s etcdStore) put(ctx context.Context, key, value string) error {
	_, err := s.client.Put(ctx, key, value)
	return err
}

func (s etcdStore) get(ctx context.Context, key string) (string, error) {
	answer, err := s.client.Get(ctx, key) // Reads are linearizable by default.
	if err != nil || len(answer.Kvs) == 0 {
		return "", err
	}
	return string(answer.Kvs[0].Value), nil
}

func (s etcdStore) lock(ctx context.Context, key string) error {
	session, err := s.session()
	if err != nil {
		return err
	}

	mutex := concurrency.NewMutex(session, key)
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	return mutex.Unlock(ctx)
}
