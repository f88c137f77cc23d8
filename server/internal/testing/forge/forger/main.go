// Command forger alters the first operation in the saved history of a data directory, for the lifecycle test. It prints
// the number of the batch.
package main

import (
	"fmt"
	"log"
	"os"

	"github.com/pbft-go/pbft/server/internal/testing/forge"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: forger DIR")
	}

	n, err := forge.Entry(os.Args[1], "")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(n)
}
