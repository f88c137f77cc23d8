//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// dialProxy returns a caller that sends JSON or unary gRPC to "pbft serve".
func (l *targetLoad) dialProxy() (caller, error) {
	if l.Plain == plainJSON {
		return l.callerOf(proxyJSON{client: l.dialJSON("http://"+l.Endpoint, nil), prove: l.Proved}), nil
	}

	conn, err := dialGRPC(l.Endpoint, nil)
	if err != nil {
		return nil, err
	}
	stubs := proxyGRPC{writes: pbftv1.NewClientServiceClient(conn), reads: pbftv1.NewReadServiceClient(conn)}
	return l.callerOf(stubs), nil
}

// proxyJSON calls the proxy as the README does with curl.
type proxyJSON struct {
	client *jsonClient
	prove  bool
}

// jsonOperation is the body of a call of /request or /read.
type jsonOperation struct {
	Data  string `json:"data"`
	Prove bool   `json:"prove,omitempty"`
}

func (p proxyJSON) put(ctx context.Context, key, value string) error {
	idempotencyKey := rand.Text()
	header := http.Header{"Idempotency-Key": {idempotencyKey}}
	put := jsonOperation{Data: string(putOperation(key, value)), Prove: p.prove}

	var answer struct {
		Status         string
		Result         string
		IdempotencyKey string `json:"idempotency_key"`
		Repeated       bool
		Receipt        json.RawMessage
	}
	if err := p.client.post(ctx, "/request", header, put, &answer); err != nil {
		return err
	}

	if err := checkPut(replyStatus("REPLY_STATUS_"+answer.Status), answer.Result); err != nil {
		return err
	}
	if p.prove && len(answer.Receipt) <= len("null") {
		return errors.New("the answer to a put lacks the receipt that it has asked for")
	}
	return checkFresh(idempotencyKey, answer.IdempotencyKey, answer.Repeated)
}

func (p proxyJSON) get(ctx context.Context, key string) (string, error) {
	var answer struct{ Status, Result string }
	if err := p.client.post(ctx, "/read", nil, jsonOperation{Data: "get " + key}, &answer); err != nil {
		return "", err
	}
	if answer.Status != "OK" {
		return "", fmt.Errorf("a read got the status %q, want OK", answer.Status)
	}
	return answer.Result, nil
}

// takeLock and releaseLock are the operations of a lock with curl in docs/kv.md, for a key and a token.
const (
	takeLock = `{"data":{"op":"atomic","conditions":[{"key":"%[1]s","exists":false}],"steps":[
		{"op":"put","key":"%[1]s","value":"%[2]s","ttl_seconds":300},{"op":"add","key":"%[1]s/fence","amount":1}]}}`
	releaseLock = `{"data":{"op":"atomic","conditions":[{"key":"%[1]s","value":"%[2]s"}],"steps":[
		{"op":"delete","key":"%[1]s"}]}}`
)

func (p proxyJSON) lock(ctx context.Context, key string) error {
	token := rand.Text()
	for _, operation := range []string{takeLock, releaseLock} {
		header := http.Header{"Idempotency-Key": {rand.Text()}}
		body := json.RawMessage(fmt.Sprintf(operation, key, token))

		var answer struct{ Result struct{ Status string } }
		if err := p.client.post(ctx, "/request", header, body, &answer); err != nil {
			return err
		}
		if answer.Result.Status != "OK" {
			return fmt.Errorf("a lock got the status %q, want OK", answer.Result.Status)
		}
	}
	return nil
}

// proxyGRPC calls the proxy through the generated stubs, as examples/stubs/go does.
type proxyGRPC struct {
	writes pbftv1.ClientServiceClient
	reads  pbftv1.ReadServiceClient
}

func (p proxyGRPC) put(ctx context.Context, key, value string) error {
	idempotencyKey := rand.Text()
	put := &pbftv1.SubmitRequest{Op: putOperation(key, value), IdempotencyKey: &idempotencyKey}
	answer, err := p.writes.Submit(ctx, put)
	if err != nil {
		return err
	}

	if err := checkPut(answer.GetStatus(), string(answer.GetResult())); err != nil {
		return err
	}
	return checkFresh(idempotencyKey, answer.GetIdempotencyKey(), answer.GetRepeated())
}

func (p proxyGRPC) get(ctx context.Context, key string) (string, error) {
	answer, err := p.reads.Read(ctx, &pbftv1.ReadRequest{Op: []byte("get " + key)})
	return string(answer.GetResult()), err
}
