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
	"math/rand/v2"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

const clientID = "go-stub"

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

// submit has an operation executed under the client's next free number.
func submit(stub pbftv1.ClientServiceClient, op []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	info, err := stub.GetClientInfo(ctx, &pbftv1.GetClientInfoRequest{Client: clientID})
	if err != nil {
		return nil, err
	}

	// Another run may pick the same number for the same operation. The random session tells the two requests apart.
	request := &pbftv1.SubmitRequest{Client: clientID, Session: rand.Uint64(), Number: info.GetNext(), Op: op}
	for {
		response, err := stub.Submit(ctx, request)
		if status.Code(err) != codes.AlreadyExists {
			return response.GetResult(), err
		}

		// Only this error makes a new number safe. After any other, a retry must send the request unchanged.
		request.Number++
	}
}
