//go:build ignore

// Command holder competes for a lock with the Go library. ../locks_holders.go describes its arguments and its output.
//
// It imports the main module, so a build constraint excludes it from the tools.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/config"
)

func main() {
	name, key := os.Args[1], os.Args[2]
	ttl, err := time.ParseDuration(os.Args[3] + "s")
	check(err)

	cfg, err := config.Load("pbft.yaml")
	check(err)
	o := pbftclient.FromConfig(cfg)
	o.Key, o.ClientID, err = pbftclient.ReadKey(name + ".pem")
	check(err)
	client, err := pbftclient.New(o)
	check(err)

	for ctx := context.Background(); ; time.Sleep(time.Second) {
		lock, err := pbftkv.New(client).Lock(ctx, key, pbftkv.LockOptions{TTL: ttl})
		check(err)
		hold(lock, name+".keep")
		log.Print("released: ", lock.Unlock(ctx))
	}
}

func hold(lock *pbftkv.Lock, keepFile string) {
	for checks := 0; checks < 10 || exists(keepFile); checks++ {
		before := time.Now()
		if !lock.Held() {
			return
		}
		fmt.Println("held", lock.Fence(), before.UnixMicro(), time.Now().UnixMicro())
		time.Sleep(20 * time.Millisecond)
	}
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
