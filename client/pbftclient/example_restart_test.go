package pbftclient_test

import (
	"context"
	"fmt"
	"log"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

// A program that must not pay twice, even if it crashes, stores each operation with its number before sending it. After
// a restart, it sends the unfinished operations again under the same numbers. Those that were already executed return
// their original results. The program never calls Submit under this client id, because that would make its small
// numbers expire.
func ExampleSession_SubmitNumber_restart() {
	c, err := pbftclient.New(pbftclient.Options{Replicas: []string{"localhost:30000"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	s, err := c.Session("north/payments")
	if err != nil {
		log.Fatal(err)
	}
	unfinished := []struct { // This list comes from the program's own database.
		number uint64
		op     string
	}{
		{41, "transfer north/anna south/bert 100"},
		{42, "transfer north/anna south/bert 250"},
	}
	for _, payment := range unfinished {
		r, err := s.SubmitNumber(context.Background(), payment.number, []byte(payment.op))
		if err != nil {
			fmt.Println("payment", payment.number, "is still unfinished:", err)
			return
		}
		fmt.Printf("payment %d: %s\n", payment.number, r.Value) // Now mark it as finished in the database.
	}
}

// In a cluster with keys, a client needs the configuration file and a key to which an administrator has granted rights.
func ExampleClient_Read_withKey() {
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
	r, err := c.Read(context.Background(), []byte("balance north/anna"))
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("%s\n", r.Value)
}
