package httpapi

import (
	"cmp"
	"context"
	"net/url"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// seqBounds narrows a read of a stream. 0 is no bound.
type seqBounds struct{ after, before uint64 }

func (b *seqBounds) endAt(seq uint64) { b.before = min(cmp.Or(b.before, seq), seq) }

// seekTimes turns the parameters since and until of a read into x.bounds. Each takes one call of Streams.Seek.
func (s *Server) seekTimes(ctx context.Context, x *exchange) error {
	query := newOptions(x.r).query
	var until time.Time
	if query.Has("until") {
		found, at, err := s.seek(ctx, x, "until", query)
		if err != nil {
			return err
		}
		until = at
		x.bounds.endAt(found.Seq)
	}
	if !query.Has("since") {
		return nil
	}
	found, since, err := s.seek(ctx, x, "since", query)
	switch {
	case err != nil:
		return err
	case !until.IsZero() && until.Before(since):
		return rpcerr.Invalid("until", "is before since")
	}
	if found.Seq > found.Head.GetFloorSeq() { // a bound at the floor would fail the read after a concurrent truncation
		x.bounds.after = found.Seq - 1
	}
	if found.Seq > found.Head.GetLastSeq() { // since may lie in the future, and so after the next append
		x.bounds.endAt(found.Seq)
	}
	return nil
}

// seek looks up the first record of x's stream at or after the time in a parameter.
func (s *Server) seek(
	ctx context.Context, x *exchange, parameter string, query url.Values,
) (found *vipkvpb.SeekResponse, at time.Time, err error) {
	step := &exchange{r: x.r.Clone(ctx)}
	step.r.URL.RawQuery = url.Values{parameter: query[parameter]}.Encode()
	step.route = newRoute(vipkvpb.Streams_Seek_FullMethodName,
		func(step *exchange, r *vipkvpb.SeekRequest) error {
			at = step.options.time(parameter)
			r.Stream, r.TimeMs = []byte(x.name), at.Add(time.Millisecond-1).UnixMilli()
			return nil
		},
		func(_ *exchange, r *vipkvpb.SeekResponse) ([]byte, error) {
			found = r
			return nil, nil
		})
	defer step.release()
	err = s.call(ctx, step)
	return found, at, err
}
