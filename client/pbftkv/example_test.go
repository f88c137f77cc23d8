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

// The lock expires if its holder dies, and each holder gets a higher fencing number.
func ExampleStore_Atomic_lock() {
	var store *pbftkv.Store // See the package's example.
	ctx := context.Background()
	holder := []byte("job-17")

	r, err := store.Once("lock-job-17").Atomic(ctx, []pbftkv.Condition{pbftkv.Absent("lock/report")},
		pbftkv.Put{Key: "lock/report", Value: holder, TTL: 30 * time.Second},
		pbftkv.Add{Key: "fence/report", Amount: 1})
	if err != nil {
		log.Fatal(err) // A *ConditionError means that somebody else holds the lock.
	}
	fmt.Println(r.Int(1))

	stillHeld := []pbftkv.Condition{pbftkv.HasValue("lock/report", holder)}
	if _, err := store.Atomic(ctx, stillHeld, pbftkv.Delete{Key: "lock/report"}); err != nil {
		log.Fatal(err)
	}
}
