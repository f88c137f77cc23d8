// This program has one operation executed exactly once, through the generated gRPC stubs, and prints its result:
//
//	go run ./examples/stubs/go localhost:30000 'put colour green'
//
// The address is that of a replica without keys, or of the proxy "pbft serve". A third argument gives the write's
// idempotency key, which is otherwise random. See docs/api.md#retries.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

const maxAttempts = 10

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 && len(os.Args) != 4 {
		log.Fatal("usage: go run ./examples/stubs/go HOST:PORT OPERATION [KEY]")
	}

	key := rand.Text()
	if len(os.Args) == 4 {
		key = os.Args[3]
	}

	conn, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()

	response, err := submit(pbftv1.NewClientServiceClient(conn), key, []byte(os.Args[2]))
	if status.Code(err) == codes.FailedPrecondition { // A repeat would be refused too.
		log.Fatal(status.Convert(err).Message())
	}
	if err != nil {
		log.Fatalf("%v\nto try again, add the idempotency key %s as the third argument", err, key)
	}
	if response.GetTombstone() != nil {
		log.Printf("the operation has succeeded, but its result is gone; it began with %q", response.GetResultBeginning())
		return
	}
	fmt.Printf("%s\n", response.GetResult())
}

// submit repeats the same call until it is answered.
func submit(stub pbftv1.ClientServiceClient, key string, op []byte) (*pbftv1.SubmitResponse, error) {
	request := &pbftv1.SubmitRequest{Op: op, IdempotencyKey: &key}
	for attempt := 1; ; attempt++ {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		response, err := stub.Submit(ctx, request)
		cancel()

		code := status.Code(err)
		passing := code == codes.DeadlineExceeded || code == codes.Unavailable || code == codes.ResourceExhausted
		if !passing || attempt == maxAttempts {
			return response, err
		}
		time.Sleep(time.Second)
	}
}
