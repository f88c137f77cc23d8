package pbftclient_test

import (
	"context"
	"fmt"
	"log"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

// connect returns a client for the cluster in pbft.yaml, with the key in the given file.
func connect(keyFile string) *pbftclient.Client {
	cfg, _, err := config.LoadForClient("pbft.yaml")
	if err != nil {
		log.Fatal(err)
	}
	o := pbftclient.FromConfig(cfg)
	o.Key, o.ClientID, err = pbftclient.ReadKey(keyFile)
	if err != nil {
		log.Fatal(err)
	}
	c, err := pbftclient.New(o)
	if err != nil {
		log.Fatal(err)
	}
	return c
}

// must stops the program if there is an error. It keeps these examples short.
func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// A client creates a key, an administrator grants it rights, and the client then writes and reads.
func Example_keys() {
	ctx := context.Background()

	public := must(pbftclient.NewKey("alice.pem", "alice")) // Only the public key goes to the administrator.

	admin := connect("admin.pem")
	defer admin.Close()
	grant := must(pbftclient.NewGrant("alice", public, pbftclient.RightSubmit|pbftclient.RightRead))
	effect := must(admin.Apply(ctx, must(admin.PlanGrant(ctx, grant))))
	fmt.Println(effect.Message)

	alice := connect("alice.pem")
	defer alice.Close()
	must(alice.SubmitOnce(ctx, "repaint-1", []byte("put colour green")))
	r := must(alice.Read(ctx, []byte("get colour"))) // A read is usually answered without being ordered.
	fmt.Printf("%s\n", r.Value)
	// This prints:
	// granted
	// green
}

// A write that has an idempotency key is executed once, however often it is sent. Choose the key before the first
// attempt, for example from the id of an order, so that the program can repeat the write after an error or a crash.
func ExampleClient_SubmitOnce() {
	ctx := context.Background()
	c := connect("admin.pem")
	defer c.Close()

	must(c.SubmitOnce(ctx, "order-17-new", []byte("put order/17 new")))
	for range 2 {
		r := must(c.SubmitOnce(ctx, "order-17-paid", []byte("cas order/17 new paid")))
		fmt.Printf("%s, repeated: %t\n", r.Value, r.Repeated)
	}
	// This prints:
	// OK, repeated: false
	// OK, repeated: true
}

// A mirror keeps a copy of the entries under a prefix. The copy is exact at each MirrorSynced.
func ExampleClient_Mirror() {
	ctx := context.Background()
	c := connect("admin.pem")
	defer c.Close()
	must(c.SubmitOnce(ctx, "delivery-1", []byte("put stock/apples 12")))

	stock := map[string]string{}
	for item, err := range c.Mirror(ctx, "stock/", "") {
		if err != nil {
			log.Fatal(err)
		}

		switch item.Kind {
		case pbftclient.MirrorReset:
			clear(stock)
		case pbftclient.MirrorPut:
			stock[string(item.Key)] = string(item.Value)
		case pbftclient.MirrorDelete:
			delete(stock, string(item.Key))
		case pbftclient.MirrorSynced:
			fmt.Println(stock)
			return // A cache would stay in the loop, and receive every later change.
		}
	}
	// This prints:
	// map[stock/apples:12]
}

// A change is planned, checked by the replicas in a dry run, and then applied.
func ExampleClient_PlanEdit() {
	ctx := context.Background()
	c := connect("admin.pem")
	defer c.Close()
	status := must(c.WaitHealthy(ctx))
	fmt.Println(len(status.Replicas), "replicas are healthy")

	plan := must(c.PlanEdit(ctx, pbftclient.SetValues(config.Value{Name: "max_clients", Value: "20000"}), false))
	fmt.Println(plan.Changes[0])
	if _, err := c.DryRun(ctx, plan); err != nil {
		fmt.Println("the cluster would not accept this:", err)
		return
	}
	effect := must(c.Apply(ctx, plan))
	if w := effect.Waiting; w != nil {
		fmt.Println("other administrators must approve proposal", w.ID)
		return
	}
	if err := c.AwaitEpoch(ctx, effect.Epoch); err == nil {
		fmt.Println("max_clients is now", must(c.Membership(ctx)).Config.MaxClients)
	}
	// This prints:
	// 4 replicas are healthy
	// change max_clients from 10000 to 20000
	// max_clients is now 20000
}

func ExampleClient_Status() {
	c := connect("admin.pem")
	defer c.Close()
	status := must(c.Status(context.Background()))
	if a := status.Agreed; a != nil {
		fmt.Printf("the cluster has executed batch %d, and replica %d is its primary\n", a.Executed, a.Primary)
	}
	for _, problem := range status.Problems {
		fmt.Println(problem.Text)
	}
}

// Anybody who has the configuration file can check a receipt, without contacting the cluster.
func ExampleVerifyReceipt() {
	ctx := context.Background()
	c := connect("admin.pem")
	defer c.Close()
	r := must(c.Submit(ctx, []byte("put colour green")))
	receipt := must(must(c.Session(c.ID())).Receipt(ctx, r.Number))
	text := must(pbftclient.MarshalReceipt(receipt)) // This is the form that "pbft verify" reads.

	receipt = must(pbftclient.ParseReceipt(text))
	if _, err := pbftclient.VerifyReceipt(must(config.Load("pbft.yaml")), receipt); err == nil {
		fmt.Printf("%s: %s\n", receipt.GetOp(), receipt.GetResult())
	}
	// This prints:
	// put colour green: OK
}
