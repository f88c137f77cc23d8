// Command caller makes one call with the Go client. The file ../libraries_test.go describes its arguments and output.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

type answer struct{ Verdict, Result, Request string }

func main() {
	if len(os.Args) != 6 {
		log.Fatal("usage: caller prepare|send|read CLIENT OP MILLISECONDS STORED")
	}
	timeout, err := time.ParseDuration(os.Args[4] + "ms")
	check(err)

	cfg, err := config.Load("pbft.yaml")
	check(err)
	options := pbftclient.FromConfig(cfg)
	options.ClientID = os.Args[2]
	if cfg.Signed() {
		options.Key, _, err = pbftclient.ReadKey("shop.pem")
		check(err)
	}

	client, err := pbftclient.New(options)
	check(err)
	defer client.Close()
	session, err := client.Session(options.ClientID)
	check(err)

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	a := call(ctx, session, os.Args[1], []byte(os.Args[3]), os.Args[5])
	check(json.NewEncoder(os.Stdout).Encode(a))
}

func call(ctx context.Context, session *pbftclient.Session, action string, op []byte, stored string) answer {
	switch {
	case action == "prepare":
		id, err := session.Prepare(ctx)
		check(err)
		return unsettled(id)
	case action == "read":
		return answerOf(session.Read(ctx, op))
	case stored == "":
		return answerOf(session.Submit(ctx, op))
	default:
		var id pbftclient.RequestID
		check(json.Unmarshal([]byte(stored), &id))
		return answerOf(session.Send(ctx, id, op))
	}
}

func answerOf(result pbftclient.Result, err error) answer {
	if unknown, ok := errors.AsType[*pbftclient.UnknownError](err); ok {
		return unsettled(unknown.ID())
	}
	if errors.Is(err, pbftclient.ErrNumberReused) {
		return answer{Verdict: "never"}
	}

	check(err)
	return answer{Verdict: "executed", Result: string(result.Value)}
}

func unsettled(id pbftclient.RequestID) answer {
	stored, err := json.Marshal(id)
	check(err)
	return answer{Verdict: "unknown", Request: string(stored)}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
