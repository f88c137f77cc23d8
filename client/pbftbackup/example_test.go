//go:build !quick

package pbftbackup_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

func ExampleSave() {
	cfg, err := config.Load("pbft.yaml")
	if err != nil {
		log.Fatal(err)
	}
	o := pbftclient.FromConfig(cfg)
	o.Key, o.ClientID, err = pbftclient.ReadKey("archive.pem")
	if err != nil {
		log.Fatal(err)
	}
	c, err := pbftclient.New(o)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	info, err := pbftbackup.Save(context.Background(), c, cfg, "state.pbft", pbftbackup.Options{ConfigName: "pbft.yaml"})
	if errors.Is(err, pbftbackup.ErrIncompleteHistory) {
		fmt.Println("somebody should look into this:", err)
	} else if err != nil {
		fmt.Println("no backup was written:", err)
		return
	}
	fmt.Println(info.Summary)
	for _, warning := range info.Warnings {
		fmt.Println("warning:", warning)
	}
}
