package wire

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// parseScalar converts t to the type of the field fd. If it cannot, problem says why.
func parseScalar(t json.Token, fd protoreflect.FieldDescriptor) (v protoreflect.Value, problem string) {
	switch fd.Kind() {
	case protoreflect.BoolKind:
		if b, ok := t.(bool); ok {
			return protoreflect.ValueOfBool(b), ""
		}
		return v, "must be true or false, got " + describe(t)
	case protoreflect.StringKind:
		if s, ok := t.(string); ok {
			return protoreflect.ValueOfString(s), ""
		}
		return v, "must be a string, got " + describe(t)
	case protoreflect.BytesKind:
		return parseBase64(t)
	case protoreflect.EnumKind:
		return parseEnum(t, fd.Enum())
	case protoreflect.DoubleKind:
		f, problem := parseFloat(t)
		return protoreflect.ValueOfFloat64(f), problem
	case protoreflect.Uint32Kind:
		u, problem := parseUnsigned(t, 32)
		return protoreflect.ValueOfUint32(uint32(u)), problem
	case protoreflect.Int64Kind:
		i, problem := parseSigned(t)
		return protoreflect.ValueOfInt64(i), problem
	default:
		u, problem := parseUnsigned(t, 64)
		return protoreflect.ValueOfUint64(u), problem
	}
}

// numeral returns the digits of a number, which may be in quotes because protojson
// quotes 64-bit integers. It returns "" for other tokens.
func numeral(t json.Token) string {
	switch t := t.(type) {
	case json.Number:
		return t.String()
	case string:
		if isJSONNumber(t) {
			return t
		}
	}
	return ""
}

// isJSONNumber reports whether s is a JSON number and nothing else.
func isJSONNumber(s string) bool {
	if s == "" {
		return false
	}

	// json.Valid alone would also accept other kinds of value, and spaces around them.
	const digits = "0123456789"
	startsAsNumber := strings.ContainsAny(s[:1], "-"+digits)
	endsAsNumber := strings.ContainsAny(s[len(s)-1:], digits)
	return startsAsNumber && endsAsNumber && json.Valid([]byte(s))
}

// parseUnsigned parses an unsigned integer of the given size. It accepts forms such as 1.0 and 1e3, because some
// languages have only floating-point numbers.
func parseUnsigned(t json.Token, bits int) (uint64, string) {
	n := numeral(t)
	if v, err := strconv.ParseUint(n, 10, bits); err == nil {
		return v, ""
	}

	most := uint64(math.MaxUint64) >> (64 - bits)
	if f, ok := wholeFloat(n); ok && f >= 0 && uint64(f) <= most {
		return uint64(f), ""
	}
	return 0, fmt.Sprintf("must be a whole number from 0 to %d, got %s", most, describe(t))
}

func parseSigned(t json.Token) (int64, string) {
	n := numeral(t)
	if v, err := strconv.ParseInt(n, 10, 64); err == nil {
		return v, ""
	}
	if f, ok := wholeFloat(n); ok {
		return int64(f), ""
	}
	return 0, fmt.Sprintf("must be a whole number from %d to %d, got %s",
		int64(math.MinInt64), int64(math.MaxInt64), describe(t))
}

// wholeFloat parses a number that has a fraction or an exponent. It reports whether the value is an integer that a
// float64 holds exactly.
func wholeFloat(n string) (float64, bool) {
	f, err := strconv.ParseFloat(n, 64)
	if err != nil || math.Abs(f) > request.MaxNumber {
		return 0, false
	}

	// The digits decide, because parsing rounds a number such as 0.99999999999999999999 to an integer.
	mantissa, exponent, _ := strings.Cut(strings.ToLower(n), "e")
	_, fraction, _ := strings.Cut(mantissa, ".")
	decimals := len(strings.TrimRight(fraction, "0"))
	shift, _ := strconv.Atoi(exponent) // The shift is 0 if there is no exponent.
	return f, decimals <= shift
}

func parseFloat(t json.Token) (float64, string) {
	if v, err := strconv.ParseFloat(numeral(t), 64); err == nil {
		return v, ""
	}
	return 0, fmt.Sprintf("must be a number from %g to %g, got %s", -math.MaxFloat64, math.MaxFloat64, describe(t))
}

// parseBase64 decodes base64 in either the standard or the URL alphabet. Padding and line breaks are optional.
func parseBase64(t json.Token) (protoreflect.Value, string) {
	s, ok := t.(string)
	if !ok {
		return protoreflect.Value{}, "must be a base64 string, got " + describe(t)
	}

	encoding := base64.RawStdEncoding
	if strings.ContainsAny(s, "-_") {
		encoding = base64.RawURLEncoding
	}
	// The decoder ignores line breaks, even when it checks the padding.
	if strings.Contains(s, "=") {
		encoding = encoding.WithPadding(base64.StdPadding)
	}

	b, err := encoding.Strict().DecodeString(s)
	if err != nil {
		return protoreflect.Value{}, "must be base64, got " + describe(t)
	}
	return protoreflect.ValueOfBytes(b), ""
}

// parseEnum decodes an enum value, given by name or by number.
func parseEnum(t json.Token, ed protoreflect.EnumDescriptor) (protoreflect.Value, string) {
	var d protoreflect.EnumValueDescriptor
	switch t := t.(type) {
	case string:
		d = ed.Values().ByName(protoreflect.Name(t))
	case json.Number:
		if n, err := strconv.ParseInt(t.String(), 10, 32); err == nil {
			d = ed.Values().ByNumber(protoreflect.EnumNumber(n))
		}
	}

	if d == nil {
		return protoreflect.Value{}, "must be one of " + names(ed.Values()) + ", got " + describe(t)
	}
	return protoreflect.ValueOfEnum(d.Number()), ""
}
