package script

import (
	"encoding/base64"
	"encoding/hex"
)

// builtinModules are available to every program. Errors cannot be caught, so each decoder takes a default, which it
// returns for malformed input. A program can then refuse that input in its own words.
var builtinModules = []*Module{
	newModule("json", Functions{
		"encode(x, /)":              jsonEncode,
		"decode(text, /, default?)": decodeFunction(jsonDecode),
	}),
	newModule("hex", Functions{
		"encode(data, /)":           encodeFunction(hex.EncodeToString),
		"decode(text, /, default?)": decodeFunction(hexDecode),
	}),
	newModule("base64", Functions{
		"encode(data, /)":           encodeFunction(base64.StdEncoding.EncodeToString),
		"decode(text, /, default?)": decodeFunction(base64Decode),
	}),
}

func encodeFunction(encode func([]byte) string) Body {
	return func(t *Thread, args Args) Value {
		data := args.String(0)
		t.Pay(len(data), 2*scanPrice)
		return encode([]byte(data))
	}
}

// decodeFunction extends a decoder's default to input that is not a string, such as the None of a missing field.
func decodeFunction(decode Body) Body {
	return func(t *Thread, args Args) Value {
		if _, isString := args.Value(0).(string); !isString && args.present(1) {
			return args.Value(1)
		}
		return decode(t, args)
	}
}

func hexDecode(t *Thread, args Args) Value {
	text := args.String(0)
	t.Pay(len(text), scanPrice)

	data, err := hex.DecodeString(text)
	if err != nil {
		return args.defaultOrFail(1, text, "does not consist of pairs of hexadecimal digits")
	}
	return string(data)
}

func base64Decode(t *Thread, args Args) Value {
	text := args.String(0)
	t.Pay(len(text), 2*scanPrice)

	// Only the canonical encoding is accepted, so the result does not depend on what Go's decoder tolerates.
	data, err := base64.StdEncoding.DecodeString(text)
	if err != nil || base64.StdEncoding.EncodeToString(data) != text {
		return args.defaultOrFail(1, text, "is not standard base64 with padding")
	}
	return string(data)
}
