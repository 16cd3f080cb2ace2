package mvcc

import (
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// parseStreams parses a request of the Streams service, or a batch of truncations. It passes others to parseMembers.
func (c *Command) parseStreams() error {
	switch r := c.Message.(type) {
	case *vipkvpb.AppendRequest:
		return c.append(r)
	case *vipkvpb.AppendRememberedRequest:
		return c.appendRemembered(r)
	case *vipkvpb.BatchLastRequest:
		return c.batchLast(r)
	case *vipkvpb.BatchAppendRequest:
		return c.batchAppend(r)
	case *vipkvpb.ReadRequest:
		return c.read(r)
	case *vipkvpb.TruncateRequest:
		return c.truncate(r)
	case *vipkvpb.HeadRequest:
		return c.head(r)
	case *vipkvpb.BatchHeadRequest:
		return c.batchHead(r)
	case *vipkvpb.ListRequest:
		return c.list(r)
	case *vipkvpb.RetainRequest:
		return c.retain(r)
	case *vipkvpb.ReplaceRequest:
		return c.replace(r)
	case *vipkvpb.RedactRequest:
		return c.redact(r)
	case *vipkvpb.DeleteStreamRequest:
		return c.deleteStream(r)
	case *internalpb.ExpiryRequest:
		return c.expiry(r)
	case *internalpb.PurgeRequest:
		return c.purge(r)
	}
	return c.parseMembers()
}

func (c *Command) append(r *vipkvpb.AppendRequest) error {
	if err := validAppend(r); err != nil {
		return err
	}
	c.initWrite(r, &r.RequestId, c.headKey(r.Stream))
	c.AddsData, c.Window, c.Price = true, keys.StreamPrefix(c.Tenant, r.Stream), priceAppend(r)
	c.Cache = CacheStreams
	c.run = func(e *eval) (gproto.Message, error) { return e.append(r) }
	return nil
}

// addAppends adds the streams of several appends to the command.
func (c *Command) addAppends(appends []*vipkvpb.AppendRequest) {
	for _, r := range appends {
		c.Spans = append(c.Spans, pointSpan(c.headKey(r.Stream), true))
		c.Streams = append(c.Streams, string(keys.StreamPrefix(c.Tenant, r.Stream)))
		c.AddsData, c.Cache = true, CacheStreams
	}
}

func (c *Command) read(r *vipkvpb.ReadRequest) error {
	if err := validRead(r); err != nil {
		return err
	}
	c.initRead(KindLatest, c.headKey(r.Stream))
	c.Cache = CacheStreams
	c.run = func(e *eval) (a gproto.Message, err error) {
		a, e.resume, err = e.read(r, c.Continued)
		return a, err
	}
	return nil
}

func (c *Command) truncate(r *vipkvpb.TruncateRequest) error {
	if err := validTruncate(r); err != nil {
		return err
	}
	c.initWrite(r, nil, c.headKey(r.Stream))
	c.OwnEntry = true
	if !c.Continued {
		c.Window = keys.StreamPrefix(c.Tenant, r.Stream)
	}
	c.run = func(e *eval) (a gproto.Message, err error) {
		a, e.resume, err = e.truncate(r, &c.Request)
		return a, err
	}
	return nil
}

func (c *Command) head(r *vipkvpb.HeadRequest) error {
	if err := validStream(r.Stream); err != nil {
		return err
	}
	c.initRead(KindLatest, c.headKey(r.Stream))
	c.PointRead, c.Cache = true, CacheStreams
	c.run = func(e *eval) (gproto.Message, error) { return e.head(r) }
	return nil
}

func (c *Command) batchHead(r *vipkvpb.BatchHeadRequest) error {
	if err := validBatchHead(r); err != nil {
		return err
	}
	c.OneRange, c.Cache = true, CacheStreams
	for _, name := range r.Streams {
		c.Spans = append(c.Spans, pointSpan(c.headKey(name), false))
	}
	c.run = func(e *eval) (gproto.Message, error) { return e.batchHead(r) }
	return nil
}

func (c *Command) list(r *vipkvpb.ListRequest) error {
	if err := validList(r); err != nil {
		return err
	}
	start, end := listSpan(c.Tenant, r)
	c.Spans = []Span{{Start: start, End: end}}
	c.run = func(e *eval) (a gproto.Message, err error) {
		a, e.resume, err = e.list(r, c.Continued)
		return a, err
	}
	return nil
}

func (c *Command) retain(r *vipkvpb.RetainRequest) error {
	if err := validRetain(r); err != nil {
		return err
	}
	c.initWrite(r, &r.RequestId, c.headKey(r.Stream))
	c.Window = keys.StreamPrefix(c.Tenant, r.Stream)
	c.run = func(e *eval) (gproto.Message, error) { return e.retain(r) }
	return nil
}

func (c *Command) replace(r *vipkvpb.ReplaceRequest) error {
	if err := validReplace(r); err != nil {
		return err
	}
	c.initWrite(r, &r.RequestId, c.headKey(r.Stream))
	c.AddsData, c.Price = true, len(r.Stream)+len(r.Body)+versionOverhead
	c.Route.Key = keys.StreamRecord(c.Tenant, r.Stream, r.Seq)
	c.run = func(e *eval) (gproto.Message, error) { return e.replace(r, c.Continued) }
	return nil
}

func (c *Command) redact(r *vipkvpb.RedactRequest) error {
	if err := validRecord(r.Stream, r.Seq); err != nil {
		return err
	}
	c.initWrite(r, nil, c.headKey(r.Stream))
	c.OwnEntry = true
	c.Route.Key = keys.StreamRecord(c.Tenant, r.Stream, r.Seq)
	c.run = func(e *eval) (gproto.Message, error) { return e.redact(r) }
	return nil
}
