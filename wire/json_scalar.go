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

// scalar converts t to the type of the field fd. If it cannot, wrong describes the problem.
func scalar(t json.Token, fd protoreflect.FieldDescriptor) (v protoreflect.Value, wrong string) {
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
		return base64Bytes(t)
	case protoreflect.EnumKind:
		return enumValue(t, fd.Enum())
	case protoreflect.DoubleKind:
		f, wrong := float(t)
		return protoreflect.ValueOfFloat64(f), wrong
	case protoreflect.Uint32Kind:
		u, wrong := unsigned(t, 32)
		return protoreflect.ValueOfUint32(uint32(u)), wrong
	case protoreflect.Int64Kind:
		i, wrong := signed(t)
		return protoreflect.ValueOfInt64(i), wrong
	default:
		u, wrong := unsigned(t, 64)
		return protoreflect.ValueOfUint64(u), wrong
	}
}

// numeral returns the digits of a number, which may be in quotes because protojson
// quotes 64-bit integers. It returns "" for other tokens.
func numeral(t json.Token) string {
	switch t := t.(type) {
	case json.Number:
		return t.String()
	case string:
		const digits = "0123456789"
		if t != "" && strings.ContainsAny(t[:1], "-"+digits) && strings.ContainsAny(t[len(t)-1:], digits) &&
			json.Valid([]byte(t)) {
			return t
		}
	}
	return ""
}

// unsigned parses an unsigned integer of the given size. It accepts forms such as 1.0 and 1e3, because some programs
// have only floating-point numbers.
func unsigned(t json.Token, bits int) (uint64, string) {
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

func signed(t json.Token) (int64, string) {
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
	mantissa, exponent, _ := strings.Cut(strings.ToLower(n), "e")
	_, fraction, _ := strings.Cut(mantissa, ".")
	shift, _ := strconv.Atoi(exponent) // The shift is 0 if there is no exponent.
	return f, err == nil && len(strings.TrimRight(fraction, "0")) <= shift && math.Abs(f) <= request.MaxNumber
}

func float(t json.Token) (float64, string) {
	if v, err := strconv.ParseFloat(numeral(t), 64); err == nil {
		return v, ""
	}
	return 0, fmt.Sprintf("must be a number from %g to %g, got %s", -math.MaxFloat64, math.MaxFloat64, describe(t))
}

// base64Bytes decodes base64 in either the standard or the URL alphabet. Padding and line breaks are optional.
func base64Bytes(t json.Token) (protoreflect.Value, string) {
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

// enumValue decodes an enum value, given by name or by number.
func enumValue(t json.Token, ed protoreflect.EnumDescriptor) (protoreflect.Value, string) {
	var d protoreflect.EnumValueDescriptor
	switch t := t.(type) {
	case string:
		d = ed.Values().ByName(protoreflect.Name(t))
	case json.Number:
		if n, err := strconv.ParseInt(t.String(), 10, 32); err == nil {
			d = ed.Values().ByNumber(protoreflect.EnumNumber(n))
		}
	}
	if d != nil {
		return protoreflect.ValueOfEnum(d.Number()), ""
	}
	return protoreflect.Value{}, "must be one of " + names(ed.Values()) + ", got " + describe(t)
}
