package httpapi

import (
	"net/http"
	"strconv"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func keyPaths() []path {
	return []path{
		{"/v1/keys/", map[string]route{
			http.MethodGet:    newRoute(vipkvpb.KV_Get_FullMethodName, decodeGet, encodeGet),
			http.MethodPut:    newRoute(vipkvpb.KV_Put_FullMethodName, decodePut, encodeWritten[*vipkvpb.PutResponse]),
			http.MethodDelete: newRoute(vipkvpb.KV_Delete_FullMethodName, decodeDelete, encodeWritten[*vipkvpb.DeleteResponse]),
		}},
		{"/v1/keys", map[string]route{http.MethodGet: newRoute(vipkvpb.KV_Scan_FullMethodName, decodeScan, encodeScan)}},
	}
}

func decodeGet(x *exchange, r *vipkvpb.GetRequest) error {
	r.Key, r.At = []byte(x.name), x.options.number("at", 64)
	return nil
}

func encodeGet(x *exchange, r *vipkvpb.GetResponse) ([]byte, error) {
	switch want := x.r.Header[ifMatch]; {
	case !r.Found:
		x.status = http.StatusNotFound
		return encodeError(status.Error(codes.NotFound, "the key does not exist")), nil
	case want != nil && !matches(want, r.Version):
		return nil, &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{ActualVersion: r.Version}}
	}
	x.contentType, x.version = bytesType, r.Version
	if r.ExpiresMs != 0 {
		x.w.Header().Set("Vipkv-Expires-Ms", strconv.FormatInt(r.ExpiresMs, 10))
	}
	if have := x.r.Header[ifNoneMatch]; have != nil && matches(have, r.Version) {
		x.status = http.StatusNotModified
		return nil, nil
	}
	return r.Value, nil
}

func decodePut(x *exchange, r *vipkvpb.PutRequest) (err error) {
	o := &x.options
	r.Key, r.TtlMs, r.IfVersion, r.IfAbsent, r.RequestId = []byte(x.name), o.millis("ttl"), o.ifVersion(), o.ifAbsent(), o.requestID()
	r.Value, err = x.readValue()
	return err
}

func decodeDelete(x *exchange, r *vipkvpb.DeleteRequest) error {
	r.Key, r.IfVersion, r.RequestId = []byte(x.name), x.options.ifVersion(), x.options.requestID()
	return nil
}

// written is the answer to a Put or a Delete.
type written interface {
	GetVersion() uint64
	GetDuplicate() bool
}

func encodeWritten[Answer written](x *exchange, r Answer) ([]byte, error) {
	if x.r.Method == http.MethodPut {
		x.version = r.GetVersion()
	}
	b := strconv.AppendUint(append(make([]byte, 0, 64), `{"version":"`...), r.GetVersion(), 10)
	b = strconv.AppendBool(append(b, `","duplicate":`...), r.GetDuplicate())
	return append(b, "}\n"...), nil
}

func decodeScan(x *exchange, r *vipkvpb.ScanRequest) error {
	o := &x.options
	r.Start = o.bytes("prefix")
	r.End = client.PrefixEnd(r.Start)
	r.Limit, r.Reverse, r.KeysOnly = uint32(o.number("limit", 32)), o.flag("reverse"), o.flag("keysOnly")
	r.At, r.ResumeToken = o.number("at", 64), o.token("resumeToken")
	return nil
}

// item is a key with its value. In the plain routes, bytes are a string if they are UTF-8. Otherwise they are in the
// field with the suffix Base64.
type item struct {
	Key         *string `json:"key,omitempty"`
	KeyBase64   []byte  `json:"keyBase64,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"valueBase64,omitempty"`
	Version     uint64  `json:"version,string"`
	ExpiresMs   int64   `json:"expiresMs,string,omitempty"`
}

// textOrBytes returns b as text if it is UTF-8, and otherwise as it is.
func textOrBytes(b []byte) (*string, []byte) {
	if utf8.Valid(b) {
		return new(string(b)), nil
	}
	return nil, b
}

func encodeScan(x *exchange, r *vipkvpb.ScanResponse) ([]byte, error) {
	items, keysOnly := make([]item, len(r.Items)), x.options.flag("keysOnly")
	for i, in := range r.Items {
		out := &items[i]
		out.Version, out.ExpiresMs = in.Version, in.ExpiresMs
		if out.Key, out.KeyBase64 = textOrBytes(in.Key); !keysOnly {
			out.Value, out.ValueBase64 = textOrBytes(in.Value)
		}
	}
	return marshalLine(struct {
		Items       []item `json:"items"`
		At          uint64 `json:"at,string"`
		ResumeToken string `json:"resumeToken,omitempty"`
	}{items, r.At, encodeToken(r.ResumeToken)})
}
