//go:build !quick

package pbftkv_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/config"
)

func Example() {
	cfg, err := config.Load("pbft.yaml")
	if err != nil {
		log.Fatal(err)
	}
	o := pbftclient.FromConfig(cfg)
	if o.Key, o.ClientID, err = pbftclient.ReadKey("alice.pem"); err != nil {
		log.Fatal(err)
	}
	client, err := pbftclient.New(o)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	store := pbftkv.New(client)
	if err := store.Once("repaint-1").Put(ctx, "colour", []byte("green")); err != nil {
		log.Fatal(err)
	}
	value, found, err := store.Get(ctx, "colour")
	fmt.Println(string(value), found, err)
}

// A transfer that must not overdraw is one call, however many others compete with it.
func ExampleStore_Atomic_transfer() {
	var store *pbftkv.Store // See the package's example.

	_, err := store.Once("invoice-481").Atomic(context.Background(), nil,
		pbftkv.Add{Key: "balance/ann", Amount: -30, Min: new(int64(0))},
		pbftkv.Add{Key: "balance/bob", Amount: 30})

	if _, overdrawn := errors.AsType[*pbftkv.BelowMinError](err); overdrawn {
		fmt.Println("Ann has less than 30")
	} else if err != nil {
		log.Fatal(err)
	}
}

// The lock renews itself, and its context ends if that fails.
func ExampleStore_Lock() {
	var store *pbftkv.Store // See the package's example.
	ctx := context.Background()

	lock, err := store.Lock(ctx, "lock/report", pbftkv.LockOptions{})
	if err != nil {
		log.Fatal(err)
	}

	// The condition refuses the write if the lock has passed on, however late the write arrives.
	stillHeld := []pbftkv.Condition{pbftkv.HasValue("lock/report", []byte(lock.Token()))}
	_, err = store.Atomic(lock.Context(), stillHeld, pbftkv.Put{Key: "report", Value: []byte("done")})
	fmt.Println(lock.Fence(), err)

	if err := lock.Unlock(ctx); err != nil {
		log.Print(err)
	}
}
