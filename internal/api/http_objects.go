package api

import (
	"bytes"
	"context"
	"encoding/json"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/wire"
)

// A caller of /request or /read may give its operation as a JSON object, and then gets a result that is an object as
// one too. The services see only text: package wire converts the operation, and this file converts the result.

// bodyKey is the key of a call's *wire.Body in its context.
type bodyKey struct{}

// An objectResponse is a response whose result is to be written as an object.
type objectResponse struct {
	message proto.Message // message has an empty result.
	result  []byte
}

// resultAsObject implements runtime.ForwardResponseRewriter. It leaves any other result, such as an error, a string.
func resultAsObject(ctx context.Context, response proto.Message) (any, error) {
	if body, _ := ctx.Value(bodyKey{}).(*wire.Body); body == nil || !body.TookObject {
		return response, nil
	}

	var text *string
	switch out := response.(type) {
	case *pbftv1.OrderResponse:
		text = out.Result
	case *pbftv1.ReadTextResponse:
		text = out.Result
	}
	if text == nil {
		return response, nil
	}

	// Compacting checks the syntax, so that no result can add fields to the response, and keeps the numbers' digits.
	var result bytes.Buffer
	isObject := json.Compact(&result, []byte(*text)) == nil && result.Bytes()[0] == '{'
	if !isObject {
		return response, nil
	}

	*text = ""
	return objectResponse{message: response, result: result.Bytes()}, nil
}

// fill puts the result into the JSON of the message. No string can contain the empty field, since its quotes would be
// escaped.
func (o objectResponse) fill(message []byte) []byte {
	const name = `"result":`
	return bytes.Replace(message, []byte(name+`""`), append([]byte(name), o.result...), 1)
}
