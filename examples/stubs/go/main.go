// This program submits one operation through the generated gRPC stubs, and prints its result:
//
//	go run ./examples/stubs/go localhost:30000 'put colour green'
//
// The address is that of a replica without keys, or of the proxy "pbft serve". See docs/api.md.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

const maxAttempts = 3

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: go run ./examples/stubs/go HOST:PORT OPERATION")
	}

	conn, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()

	result, err := submit(pbftv1.NewClientServiceClient(conn), []byte(os.Args[2]))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", result)
}

// submit has an operation executed once. The request needs nothing else, because the server chooses its identity.
func submit(stub pbftv1.ClientServiceClient, op []byte) ([]byte, error) {
	request := &pbftv1.SubmitRequest{Op: op}
	for attempt := 1; ; attempt++ {
		var trailer metadata.MD
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		response, err := stub.Submit(ctx, request, grpc.Trailer(&trailer))
		cancel()

		// After a timeout, the trailer holds that identity. A retry without it would be a second write.
		if client := trailer.Get("pbft-client"); len(client) > 0 {
			request.Client = client[0]
			request.Number = numberIn(trailer, "pbft-number")
			request.Session = numberIn(trailer, "pbft-session")
			request.Since = new(numberIn(trailer, "pbft-since"))
		}

		if status.Code(err) != codes.DeadlineExceeded || request.GetClient() == "" || attempt == maxAttempts {
			return response.GetResult(), err
		}
	}
}

func numberIn(trailer metadata.MD, key string) uint64 {
	number, err := strconv.ParseUint(strings.Join(trailer.Get(key), ""), 10, 64)
	if err != nil {
		log.Fatalf("the trailer %s is invalid: %v", key, err)
	}
	return number
}
