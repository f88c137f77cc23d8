package config_test

import (
	"fmt"
	"log"

	"github.com/pbft-go/pbft/config"
)

func ExampleParse() {
	cfg, err := config.Parse("pbft.yaml", []byte(`
nodes:
  - {host: a.example, port: 30000}
  - {host: b.example, port: 30000}
  - {host: c.example, port: 30000}
  - {host: d.example, port: 30000}
view_change_timeout: 500 ms
`))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%d replicas, of which %d may be faulty\n", cfg.NumReplicas(), cfg.F())
	fmt.Println("clients reach replica 2 at", cfg.Nodes[2].Addr())
	fmt.Println("its peers reach it at", cfg.Nodes[2].PeerAddr())
	fmt.Println("a silent primary is replaced after", cfg.ViewChangeTimeout)
	// Output:
	// 4 replicas, of which 1 may be faulty
	// clients reach replica 2 at c.example:30000
	// its peers reach it at c.example:30100
	// a silent primary is replaced after 500ms
}

// The error lists every problem on a line of its own.
func ExampleParse_problems() {
	_, err := config.Parse("pbft.yaml", []byte(`nodes:
  - {host: localhost, port: 70000}
durability: tape
`))
	fmt.Println(err)
	// Output:
	// pbft.yaml:2: nodes[0].port must be between 1 and 65535, got 70000
	// pbft.yaml:3: durability must be disk or memory, got "tape"
}

// All hosts can share one file, and set what differs between them afterwards.
func ExampleConfig_SetHostValue() {
	cfg, err := config.Parse("pbft.yaml", config.Local())
	if err != nil {
		log.Fatal(err)
	}
	if err := cfg.SetHostValue("listen", "::1"); err != nil {
		log.Fatal(err)
	}
	fmt.Println(cfg.Listen)
	fmt.Println(cfg.SetHostValue("max_clients", "5000"))
	// Output:
	// ::1
	// only data_dir and listen can be set for a single host, got "max_clients"
}
