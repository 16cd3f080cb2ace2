package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// watchInbox sends the changes of a user's inbox as server-sent events, until the client leaves, the server stops, or the
// watch fails. Such a watch has no position, so a client that reconnects begins with the event sync again.
func (s *Server) watchInbox(ctx context.Context, x *exchange) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	x.route = newRoute(vipkvpb.Watch_Subscribe_FullMethodName, decodeInboxWatch, encodeInboxEvents)
	var failure error // of the watch; it ends the call
	err := s.services.Subscribe(ctx, x.admissionCall(ctx), x, func(resp *vipkvpb.SubscribeResponse) {
		for _, e := range resp.Events {
			if e.Error != nil {
				failure = watchError(e.Error)
			}
		}
		if !x.begun && len(x.body) > 0 {
			x.beginEvents()
		} else if x.begun && len(x.body) == 0 {
			x.body = []byte(":\n\n") // keeps proxies from closing an idle connection
		}
		if x.writeBody() != nil || x.begun && http.NewResponseController(x.w).Flush() != nil || failure != nil {
			cancel()
		}
	})
	if failure == nil && ctx.Err() != nil {
		failure = status.Error(codes.Unavailable, "the node is stopping") // or the client has left
	} else if failure == nil {
		failure = err
	}
	if x.release(); x.begun {
		_, _ = x.w.Write(x.failureEvent(failure)) // the watch ends either way
	} else {
		x.refuseWatch(failure)
	}
}

func watchError(e *vipkvpb.WatchError) error {
	if typed := rpcerr.FromDetail(e.Detail); typed != nil {
		return rpcerr.Encode(typed)
	}
	return status.Error(codes.Code(e.Code), e.Message)
}

func decodeInboxWatch(x *exchange, r *vipkvpb.SubscribeRequest) error {
	x.options.lastEventID() // allowed, but it is no position
	user, _ := x.options.text("inbox")
	r.Start = []*vipkvpb.WatchStart{{Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_Inbox{Inbox: user},
		Annotations: x.options.flag("annotations"), States: x.options.flag("states")}}}
	return nil
}

// encodeInboxEvents makes a server-sent event of each event but an error.
func encodeInboxEvents(_ *exchange, r *vipkvpb.SubscribeResponse) (out []byte, err error) {
	for _, e := range r.Events {
		data := struct {
			Changes  []change `json:"changes,omitempty"`
			Token    string   `json:"token,omitempty"`
			Resolved uint64   `json:"resolved,string,omitempty"`
		}{Token: encodeToken(e.Token), Resolved: e.Resolved}
		for _, c := range e.Changes {
			data.Changes = append(data.Changes, changeOf(c, false))
		}
		fields := ""
		switch {
		case e.Error != nil:
			continue
		case e.Sync: // the id only marks the client's reconnections; see refuseWatch
			fields = "event: sync\nid: sync\n"
		case len(e.Changes) == 0:
			fields = "event: progress\n"
		}
		line, err := marshalLine(data)
		if err != nil {
			return nil, err
		}
		out = fmt.Appendf(out, "%sdata: %s\n", fields, line)
	}
	return out, nil
}
