//go:build !quick

package integration_test

import (
	"context"
	"errors"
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
	defer runExampleCluster()() // This stands in for "pbftd init ." and "pbftd --all".
	ctx := context.Background()

	public := must(pbftclient.NewKey("alice.pem", "alice")) // Only the public key goes to the administrator.

	admin := connect("admin.pem")
	defer admin.Close()
	grant := must(pbftclient.NewGrant("alice", public, pbftclient.RightSubmit|pbftclient.RightRead))
	effect := must(admin.Apply(ctx, must(admin.PlanGrant(ctx, grant))))
	fmt.Println(effect.Message)

	alice := connect("alice.pem")
	defer alice.Close()
	must(alice.Submit(ctx, []byte("put colour green")))
	r := must(alice.Read(ctx, []byte("get colour"))) // A read is usually answered without being ordered.
	fmt.Printf("%s\n", r.Value)
	// Output:
	// granted
	// green
}

// To restart safely under the same client id, a program chooses a number for each operation, and stores both before
// sending the operation. After a crash, it repeats the unfinished operations. An operation that was already executed
// returns its original result. The program must not call Submit under this id, because that would make its small
// numbers expire.
func Example_submitNumber() {
	defer runExampleCluster()() // This stands in for "pbftd init ." and "pbftd --all".
	ctx := context.Background()

	run := func(number uint64, op string) {
		c := connect("admin.pem")
		defer c.Close()
		r, err := must(c.Session("admin/orders")).SubmitNumber(ctx, number, []byte(op))
		if errors.Is(err, pbftclient.ErrNumberReused) {
			fmt.Println(number, "belongs to another operation")
			return
		}
		fmt.Printf("%d %s\n", number, must(r, err).Value)
	}
	run(1, "put order new")
	run(2, "cas order new paid") // Suppose that the program crashes before it has stored this result.
	run(2, "cas order new paid") // The cas is not executed again; the original result is returned.
	run(2, "cas order paid sent")
	// Output:
	// 1 OK
	// 2 OK
	// 2 OK
	// 2 belongs to another operation
}

// A change is planned, checked by the replicas in a dry run, and then applied.
func Example_planEdit() {
	defer runExampleCluster()() // This stands in for "pbftd init ." and "pbftd --all".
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
	// Output:
	// 4 replicas are healthy
	// change max_clients from 10000 to 20000
	// max_clients is now 20000
}

func Example_status() {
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
func Example_verifyReceipt() {
	defer runExampleCluster()() // This stands in for "pbftd init ." and "pbftd --all".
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
	// Output:
	// put colour green: OK
}
