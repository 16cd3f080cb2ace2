package bundle

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/vipkv/vipkv/proto/keys"
)

// redactor converts messages to values for package json. The API carries tenants' keys, names of streams and values only
// in fields of the type bytes, so it hashes all of those, also in fields that are added later.
type redactor struct{ secret []byte }

func (r redactor) message(m protoreflect.Message) map[string]any {
	out := map[string]any{}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch name := string(f.Name()); {
		case f.IsList():
			var list []any
			for i := range v.List().Len() {
				list = append(list, r.value(f, v.List().Get(i)))
			}
			out[name] = list
		case f.IsMap():
			entries := map[string]any{}
			v.Map().Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
				entries[k.String()] = r.value(f.MapValue(), v)
				return true
			})
			out[name] = entries
		default:
			out[name] = r.value(f, v)
		}
		return true
	})
	return out
}

func (r redactor) value(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return r.message(v.Message())
	case protoreflect.BytesKind:
		return r.hash(v.Bytes(), f.Name() == "start" || f.Name() == "end")
	case protoreflect.StringKind:
		if f.Name() == "key_hash" { // its secret is in the keyfile, and so is not thrown away
			return r.hash([]byte(v.String()), false)
		}
	case protoreflect.EnumKind:
		if named := f.Enum().Values().ByNumber(v.Enum()); named != nil {
			return named.Name()
		}
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		if math.IsNaN(v.Float()) || math.IsInf(v.Float(), 0) {
			return nil
		}
	default:
	}
	return v.Interface()
}

// hash hides bytes. The bound of a range keeps its tenant's id.
func (r redactor) hash(b []byte, bound bool) string {
	h := hmac.New(sha256.New, r.secret)
	h.Write(b)
	sum := hex.EncodeToString(h.Sum(nil)[:8])
	if prefix := len(keys.TenantPrefix(0)); bound && len(b) == prefix {
		return fmt.Sprintf("tenant %d", keys.TenantOf(b))
	} else if bound && len(b) > prefix {
		return fmt.Sprintf("tenant %d #%s", keys.TenantOf(b), sum)
	}
	return "#" + sum
}
