package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	// depthMax bounds the nesting of JSON. No request type is recursive, and none comes close to it.
	depthMax = 32
	// fieldsMax is more than the fields of any request. An object with more members is a map, or is refused later.
	fieldsMax = 64
)

// methodRoute returns the route that takes and returns the messages of a method in protobuf's JSON form.
func methodRoute(method string) route {
	return route{method: method, decode: decodeMessage,
		encode: func(_ *exchange, answer proto.Message) ([]byte, error) { return marshalMessage(answer) }}
}

func decodeMessage(ctx context.Context, x *exchange, into proto.Message) error {
	body, err := x.readBody(x.share.ReceiveText)
	if err != nil {
		return err
	}
	if err := x.share.ChargeDecoding(ctx, func() (int, error) { return countObjects(body) }); err != nil {
		return err
	}
	if body = bytes.TrimPrefix(body, []byte("\ufeff")); len(body) > 0 {
		if err := protojson.Unmarshal(body, into); err != nil { // it refuses unknown and repeated fields (I2)
			reason := shorten(strings.TrimSpace(strings.TrimPrefix(err.Error(), "proto:")))
			if strings.Contains(reason, "for bytes field") {
				reason += "; bytes must be in base64"
			}
			return rpcerr.Invalid("body", reason)
		}
	}
	if x.r.Header[idempotencyKey] == nil {
		return nil
	}
	m := into.ProtoReflect()
	if field := m.Descriptor().Fields().ByName("request_id"); x.share.Rule.Writes && field != nil &&
		field.Message() != nil && field.Message().FullName() == "vipkv.v1.RequestId" {
		if m.Has(field) {
			return rpcerr.Invalid(idempotencyKey, "the body has a requestId too; give one of them")
		}
		m.Set(field, protoreflect.ValueOfMessage(x.options.requestID().ProtoReflect()))
	}
	return nil
}

// countObjects counts what a decoder would allocate memory for: nested objects, elements of arrays, and entries of large
// maps. It fails if the text is nested too deeply. It allocates nothing, and leaves other errors to the decoder.
func countObjects(text []byte) (n int, err error) {
	var open [depthMax + 1]struct { // open[0] is outside of all brackets
		array   bool
		members int
	}
	depth := 0
	for i := 0; i < len(text); i++ {
		switch c := text[i]; c {
		case '"':
			i = endOfString(text, i)
		case '{', '[':
			if depth == depthMax {
				return n, rpcerr.TooLarge("nesting of the JSON", depth+1, depthMax)
			}
			// A bracket counts the first element of an array. An object in an array is counted as its element.
			if c == '[' || depth > 0 && !open[depth].array {
				n++
			}
			depth++
			open[depth].array, open[depth].members = c == '[', 1
		case '}', ']':
			depth = max(depth-1, 0)
		case ',':
			if open[depth].members++; open[depth].array || open[depth].members > fieldsMax {
				n++
			}
		}
	}
	return n, nil
}

// endOfString returns the index of the quote that ends the string that begins at start, or len(text).
func endOfString(text []byte, start int) int {
	for i := start; ; {
		next := bytes.IndexByte(text[i+1:], '"')
		if next < 0 {
			return len(text)
		}
		i += 1 + next
		backslashes := 0
		for text[i-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			return i
		}
	}
}

// marshalMessage returns a message as one line of JSON. Fields with default values are included, so that a client finds
// "found": false.
func marshalMessage(m proto.Message) ([]byte, error) {
	b, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m)
	return append(b, '\n'), err
}

// marshalLine returns a value as one line of JSON.
func marshalLine(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return b.Bytes(), err
}
