package wire

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"
)

// Marshaler is the JSON codec of the public port and of the client's /reply listener.
// It writes field names as in the proto files, 64-bit integers as JSON numbers, bytes
// as standard base64, and enum values as names. It also reads what protojson writes:
// replyUrl for reply_url, quoted numbers, null for absent fields, enum values as
// numbers. Anything else is refused with a *FieldError.
//
// It supports only messages of this project, which have no maps and no well-known
// types.
type Marshaler struct{}

var _ runtime.Marshaler = Marshaler{}

// FieldError reports an invalid field of a JSON body.
type FieldError struct {
	// Field is the path of the field, such as proposal.id[1]. It is empty if the error concerns the whole body.
	Field string
	// Description says what is wrong with the field and what is allowed.
	Description string
}

// Error returns the path and the description.
func (e *FieldError) Error() string {
	if e.Field == "" {
		return "body: " + e.Description
	}
	return e.Field + ": " + e.Description
}

// Body is a request body that has been read already, and that the decoder takes without a copy. It remembers what the
// decoder has found, because the generated handlers keep only the message, or the text of the error.
type Body struct {
	io.ReadCloser // ReadCloser is only for the generated handlers, which may drain it.

	Text []byte
	// TakesObject lets the field "data" be an object, and TookObject reports that it was one.
	TakesObject, TookObject bool
	// Err is nil if the body is valid or has not been decoded yet.
	Err *FieldError
}

// ContentType implements runtime.Marshaler.
func (Marshaler) ContentType(any) string { return "application/json" }

// Marshal implements runtime.Marshaler. Fields that do not track presence are written even if they are zero.
func (Marshaler) Marshal(v any) ([]byte, error) {
	if m, ok := v.(proto.Message); ok {
		w := jsonWriter{}
		w.message(m.ProtoReflect())
		return w.b, w.err
	}
	return json.Marshal(v)
}

// Unmarshal implements runtime.Marshaler. v must be a message.
func (Marshaler) Unmarshal(b []byte, v any) error { return (&Body{Text: b}).decode(v) }

func (b *Body) decode(v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("json: cannot decode into %T, which is not a protobuf message", v)
	}
	proto.Reset(m)

	r := newJSONReader(b.Text)
	r.body = b
	err := r.read(m.ProtoReflect())
	if err != nil {
		errors.As(err, &b.Err)
	}
	return err
}

// NewDecoder implements runtime.Marshaler. The decoder reads r to its end: an empty
// body is an error, and so is anything after the message.
func (m Marshaler) NewDecoder(r io.Reader) runtime.Decoder {
	if body, ok := r.(*Body); ok {
		return runtime.DecoderFunc(body.decode)
	}

	return runtime.DecoderFunc(func(v any) error {
		b, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		return m.Unmarshal(b, v)
	})
}

// NewEncoder implements runtime.Marshaler.
func (m Marshaler) NewEncoder(w io.Writer) runtime.Encoder {
	return runtime.EncoderFunc(func(v any) error {
		b, err := m.Marshal(v)
		if err != nil {
			return err
		}
		_, err = w.Write(b)
		return err
	})
}
