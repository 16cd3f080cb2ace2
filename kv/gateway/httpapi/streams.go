package httpapi

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func streamPaths() []path {
	read := newRoute(vipkvpb.Streams_Read_FullMethodName, decodeRead, encodeRead)
	read.prepare = (*Server).seekTimes
	return []path{
		{"/v1/streams/", map[string]route{
			http.MethodGet:    read,
			http.MethodDelete: newRoute(vipkvpb.Streams_DeleteStream_FullMethodName, decodeDeleteStream, encodeDeleteStream),
			http.MethodPost:   newRoute(vipkvpb.Streams_Append_FullMethodName, decodeAppend, encodeAppend),
		}},
		{"/v1/streams", map[string]route{http.MethodGet: newRoute(vipkvpb.Streams_List_FullMethodName, decodeList, encodeList)}},
	}
}

func decodeAppend(x *exchange, r *vipkvpb.AppendRequest) error {
	o := &x.options
	clientID := o.unicode("clientId")
	if last := o.number("expectLastSeq", 64); o.query.Has("expectLastSeq") {
		r.ExpectLastSeq = &last
	}
	r.ExpectEpoch = o.token("epoch")
	body, err := x.readValue()
	r.Stream, r.RequestId, r.Records = []byte(x.name), o.requestID(), []*vipkvpb.Record{{ClientId: clientID, Body: body}}
	return err
}

func encodeAppend(_ *exchange, r *vipkvpb.AppendResponse) ([]byte, error) {
	return marshalLine(struct {
		Seq       uint64 `json:"seq,string"`
		Version   uint64 `json:"version,string"`
		Duplicate bool   `json:"duplicate"`
		Epoch     string `json:"epoch,omitempty"`
	}{r.FirstSeq, r.Version, r.Duplicate, encodeToken(r.Epoch)})
}

func decodeDeleteStream(x *exchange, r *vipkvpb.DeleteStreamRequest) error {
	r.Stream, r.ExpectEpoch, r.RequestId = []byte(x.name), x.options.token("epoch"), x.options.requestID()
	return nil
}

func encodeDeleteStream(_ *exchange, r *vipkvpb.DeleteStreamResponse) ([]byte, error) {
	return marshalLine(struct {
		Existed bool   `json:"existed"`
		Version uint64 `json:"version,string"`
	}{r.Version != 0, r.Version})
}

func decodeRead(x *exchange, r *vipkvpb.ReadRequest) error {
	o := &x.options
	r.Stream, r.AfterSeq, r.BeforeSeq = []byte(x.name), o.number("after", 64), o.number("before", 64)
	r.Limit, r.Reverse, r.Annotations = uint32(o.number("limit", 32)), o.flag("reverse"), o.flag("annotations")
	r.ExpectEpoch = o.token("epoch")
	o.text("since") // seekTimes has turned both into x.bounds
	o.text("until")
	if r.BeforeSeq != 0 {
		x.bounds.endAt(r.BeforeSeq)
	}
	r.AfterSeq, r.BeforeSeq = max(r.AfterSeq, x.bounds.after), x.bounds.before
	return nil
}

// record is a record of a stream; see item for its body.
type record struct {
	Seq        uint64  `json:"seq,string"`
	Sender     string  `json:"sender,omitempty"`
	ClientID   string  `json:"clientId,omitempty"`
	Body       *string `json:"body,omitempty"`
	BodyBase64 []byte  `json:"bodyBase64,omitempty"`
	Version    uint64  `json:"version,string"`
	State      string  `json:"state"`
	AppendedMs int64   `json:"appendedMs,string"`
	TimeMs     int64   `json:"timeMs,omitempty,string"`

	Labels      []string       `json:"labels,omitempty"`
	Quiet       bool           `json:"quiet,omitempty"`
	Annotations *annotationSet `json:"annotations,omitempty"`
}

func recordOf(r *vipkvpb.Record, withBody bool) *record {
	out := &record{Seq: r.Seq, Sender: r.Sender, ClientID: r.ClientId, Version: r.Version, TimeMs: r.TimeMs,
		Labels: r.Labels.GetItems(), Quiet: r.Quiet,
		AppendedMs: proto.Timestamp(cmp.Or(r.AppendedVersion, r.Version)).Physical(),
		State:      strings.ToLower(strings.TrimPrefix(r.State.String(), "RECORD_"))}
	if out.Annotations = annotationSetOf(r.Annotations); withBody && r.State != vipkvpb.RecordState_RECORD_REDACTED {
		out.Body, out.BodyBase64 = textOrBytes(r.Body)
	}
	return out
}

func recordsOf(list []*vipkvpb.Record) []*record {
	records := make([]*record, len(list))
	for i, in := range list {
		records[i] = recordOf(in, true)
	}
	return records
}

func encodeRead(_ *exchange, r *vipkvpb.ReadResponse) ([]byte, error) {
	return marshalLine(struct {
		Records    []*record   `json:"records"`
		LastSeq    uint64      `json:"lastSeq,string"`
		FloorSeq   uint64      `json:"floorSeq,string"`
		More       bool        `json:"more"`
		Annotation *annotation `json:"annotation,omitempty"`
		Epoch      string      `json:"epoch,omitempty"`
	}{recordsOf(r.Records), r.Head.GetLastSeq(), r.Head.GetFloorSeq(), r.More, annotationOf(r.Annotation), encodeToken(r.Head.GetEpoch())})
}

func decodeList(x *exchange, r *vipkvpb.ListRequest) error {
	o := &x.options
	r.Prefix, r.After, r.Limit = o.bytes("prefix"), o.token("resumeToken"), uint32(o.number("limit", 32))
	return nil
}

func encodeList(_ *exchange, r *vipkvpb.ListResponse) ([]byte, error) {
	type stream struct {
		Stream       *string `json:"stream,omitempty"`
		StreamBase64 []byte  `json:"streamBase64,omitempty"`
		LastSeq      uint64  `json:"lastSeq,string"`
		FloorSeq     uint64  `json:"floorSeq,string"`
	}
	out := struct {
		Streams     []stream `json:"streams"`
		ResumeToken string   `json:"resumeToken,omitempty"`
	}{Streams: make([]stream, len(r.Streams))}
	for i, in := range r.Streams {
		text, bytes := textOrBytes(in.Stream)
		out.Streams[i] = stream{text, bytes, in.Head.GetLastSeq(), in.Head.GetFloorSeq()}
	}
	if r.More && len(r.Streams) > 0 {
		out.ResumeToken = encodeToken(r.Streams[len(r.Streams)-1].Stream)
	}
	return marshalLine(out)
}
