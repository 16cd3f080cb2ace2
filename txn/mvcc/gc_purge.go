package mvcc

import (
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// purgeBytes is the size of the deleted rows after which a PurgeRequest begins no further stream.
const purgeBytes = 512 << 10

func (c *Command) purge(r *internalpb.PurgeRequest) error {
	if c.PurgeAt == 0 {
		return rpcerr.Invalid("purge", "needs a safe point")
	}
	c.run = func(e *eval) (gproto.Message, error) {
		resp := &internalpb.PurgeResponse{}
		for _, name := range r.Streams {
			done := &internalpb.Purged{}
			if !e.tryStream(name, func(a *appender) (err error) {
				done.FloorSeq, done.ResumeKey, err = a.purge(c.PurgeAt)
				return err
			}) {
				done.Reset()
			}
			if resp.Streams = append(resp.Streams, done); -e.delta >= purgeBytes {
				break
			}
		}
		return resp, nil
	}
	return c.initBatch(r.Streams, true)
}

// PurgePlan carries out the first commands of a step's Truncations in batches, which completes most of them. The caller
// runs what is left of each afterwards, also if a batch has failed. Only the walk's own node may get the commands.
type PurgePlan struct{ left []*TruncatePlan }

// Purges returns the plan for the most recent step.
func (w *Walk) Purges() *PurgePlan { return &PurgePlan{w.streams} }

// Next returns the command to send; ok is false when all streams have had their turn.
func (p *PurgePlan) Next() (step Step, ok bool) {
	if len(p.left) == 0 {
		return Step{}, false
	}
	first, req := p.left[0], &internalpb.PurgeRequest{}
	for _, plan := range p.left {
		if plan.tenant != first.tenant || len(req.Streams) == BatchStreamsMax {
			break
		}
		req.Streams = append(req.Streams, plan.req.Stream)
	}
	step.Route.Key = keys.StreamTail(first.tenant, first.req.Stream)
	step.Request = Request{Tenant: first.tenant, Message: req, PurgeAt: first.purgeAt}
	return step, true
}

// Answer takes the response to the command that Next returned.
func (p *PurgePlan) Answer(resp *Response) error {
	purged := AnswerOf[*internalpb.PurgeResponse](resp).GetStreams()
	if len(purged) == 0 || len(purged) > len(p.left) {
		return errAnswer
	}
	for i, done := range purged {
		if done.FloorSeq == 0 {
			continue
		}
		single := &Response{Message: &vipkvpb.TruncateResponse{FloorSeq: done.FloorSeq}, ResumeKey: done.ResumeKey}
		if err := p.left[i].Answer(single); err != nil {
			return err
		}
	}
	p.left = p.left[len(purged):]
	return nil
}

// SkipTenant passes over the tenant whose command has failed.
func (p *PurgePlan) SkipTenant() {
	for failed := p.left[0].tenant; len(p.left) > 0 && p.left[0].tenant == failed; {
		p.left = p.left[1:]
	}
}
