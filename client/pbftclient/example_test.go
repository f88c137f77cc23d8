package pbftclient_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

// A client needs the cluster's configuration file, and a key to which an administrator has granted rights. For the
// built-in key-value store, package pbftkv builds the operations from any keys and values.
func Example() {
	cfg, _, err := config.LoadForClient("pbft.yaml")
	if err != nil {
		log.Fatal(err)
	}
	o := pbftclient.FromConfig(cfg)
	o.Key, o.ClientID, err = pbftclient.ReadKey("north.pem")
	if err != nil {
		log.Fatal(err)
	}
	c, err := pbftclient.New(o)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	// The idempotency key names the write, so it is safe to repeat this call after an error.
	r, err := c.SubmitOnce(ctx, "invoice-481", []byte("transfer north/anna south/bert 100"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", r.Value)

	r, err = c.Read(ctx, []byte("balance north/anna"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", r.Value)
}

// A write without an idempotency key cannot simply be repeated, so its caller must tell these errors apart.
func ExampleSession_Submit() {
	c, err := pbftclient.New(pbftclient.Options{
		Replicas: []string{"a.example:30000", "b.example:30000", "c.example:30000", "d.example:30000"},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	s, err := c.Session("till 7")
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	r, err := s.Submit(ctx, []byte("put colour green"))
	var failed *pbftclient.ApplicationError
	var refused *pbftclient.RefusedError
	var unknown *pbftclient.UnknownError
	switch {
	case err == nil:
		fmt.Printf("%s\n", r.Value)
	case errors.As(err, &failed):
		fmt.Println("executed, but the application has refused it:", failed.Result)
	case errors.Is(err, pbftclient.ErrResultGone):
		fmt.Println("executed, but the result is gone")
	case errors.As(err, &refused):
		fmt.Println("the operation breaks a rule:", refused.Message)
	case errors.Is(err, pbftclient.ErrNotSent):
		fmt.Println("not executed, and never will be")
	case errors.As(err, &unknown):
		fmt.Println("the operation may have been executed: retry it with Send, under the id", unknown.ID())
	default: // ErrExpired or ErrNumberReused: another program is using the client id
		fmt.Println(err)
	}
}

// The outcome of a request can be queried later, even by a different program.
func ExampleSession_Outcome() {
	c, err := pbftclient.New(pbftclient.Options{Replicas: []string{"localhost:30000"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	s, err := c.Session("till 7")
	if err != nil {
		log.Fatal(err)
	}
	o, err := s.Outcome(context.Background(), 42)
	switch {
	case err != nil:
		log.Fatal(err)
	case o.Executed:
		fmt.Printf("executed as part of batch %d: %s\n", o.N, o.Value)
	default:
		fmt.Println(o.Status)
	}
}

// This example keeps many requests in flight without a goroutine or an allocation for each of them, by reusing
// every Call once its Done function has run.
func ExampleSession_Start() {
	c, err := pbftclient.New(pbftclient.Options{Replicas: []string{"localhost:30000"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	s, err := c.Session("loader")
	if err != nil {
		log.Fatal(err)
	}
	idle := make(chan *pbftclient.Call, 100)
	for range cap(idle) {
		idle <- &pbftclient.Call{Done: func(call *pbftclient.Call) { idle <- call }}
	}
	for i := range 10_000 {
		call := <-idle
		if call.Err != nil {
			log.Fatal(call.Err)
		}
		call.Op = fmt.Appendf(call.Op[:0], "put key%d value", i)
		s.Start(context.Background(), call)
	}
}
