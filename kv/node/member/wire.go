package member

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/codec"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// encodeMessage returns the full name of a message's type and the encoded message.
func encodeMessage(m gproto.Message) (name string, encoded []byte, err error) {
	encoded, err = codec.Marshal(m)
	return string(m.ProtoReflect().Descriptor().FullName()), encoded, err
}

// decodeMessage is the reverse of encodeMessage. It fails if this program does not have the type.
func decodeMessage(name string, encoded []byte) (gproto.Message, error) {
	t, err := protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName(name))
	if err != nil {
		return nil, err
	}
	m := t.New().Interface()
	return m, codec.Unmarshal(encoded, m)
}

// encodeCommand encodes a command for sending to another node.
func encodeCommand(cmd *mvcc.Command) (*internalpb.ExecuteRequest, error) {
	name, message, err := encodeMessage(cmd.Message)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "encode a command: %v", err)
	}
	followers := make([]*internalpb.NamedMessage, len(cmd.Followers))
	for i, f := range cmd.Followers {
		followers[i] = &internalpb.NamedMessage{}
		if followers[i].Type, followers[i].Message, err = encodeMessage(f.Message); err != nil {
			return nil, status.Errorf(codes.Internal, "encode a follower: %v", err)
		}
	}
	return &internalpb.ExecuteRequest{
		Type: name, Message: message, Followers: followers,
		Tenant: uint32(cmd.Tenant), RangeId: uint64(cmd.Range), EpochVersion: cmd.Epoch,
		Continued: cmd.Continued, NoWait: cmd.NoWait, KeptMs: cmd.KeptMs, PurgeAt: uint64(cmd.PurgeAt),
	}, nil
}

// decodeCommand decodes and validates a command from another node. It fails with Unimplemented if this node cannot
// decode the command, as happens when the sender runs a newer version.
func decodeCommand(req *internalpb.ExecuteRequest) (*mvcc.Command, error) {
	message, err := decodeMessage(req.Type, req.Message)
	if err != nil {
		return nil, status.Errorf(codes.Unimplemented,
			"the leader of range %d cannot read the command %q: %v", req.RangeId, req.Type, err)
	}
	cmd, err := mvcc.Parse(mvcc.Request{
		Message: message,
		Tenant:  proto.TenantID(req.Tenant), Range: proto.RangeID(req.RangeId), Epoch: req.EpochVersion,
		Continued: req.Continued, NoWait: req.NoWait, KeptMs: req.KeptMs, PurgeAt: proto.Timestamp(req.PurgeAt),
	})
	if err != nil {
		return nil, err
	}
	for _, f := range req.Followers {
		follower, err := decodeCommand(&internalpb.ExecuteRequest{Type: f.Type, Message: f.Message, Tenant: req.Tenant, RangeId: req.RangeId})
		if err != nil {
			return nil, err
		}
		cmd.Followers = append(cmd.Followers, follower)
	}
	return cmd, nil
}

// encodeResponse encodes a command's response for the node that sent the command.
func encodeResponse(resp *mvcc.Response) (*internalpb.ExecuteResponse, error) {
	name, message, err := encodeMessage(resp.Message)
	if err != nil {
		return nil, lostResponseError(err)
	}
	followers := make([]*internalpb.NamedMessage, len(resp.Followers))
	for i, f := range resp.Followers {
		followers[i] = &internalpb.NamedMessage{}
		if followers[i].Type, followers[i].Message, err = encodeMessage(f.Message); err != nil {
			return nil, lostResponseError(err)
		}
	}
	return &internalpb.ExecuteResponse{Type: name, Message: message, ResumeKey: resp.ResumeKey, LimitReached: resp.LimitReached,
		Followers: followers, FollowersInDoubt: resp.FollowersInDoubt}, nil
}

func decodeResponse(resp *internalpb.ExecuteResponse) (*mvcc.Response, error) {
	message, err := decodeMessage(resp.Type, resp.Message)
	if err != nil {
		return nil, lostResponseError(err)
	}
	out := &mvcc.Response{Message: message, ResumeKey: resp.ResumeKey, LimitReached: resp.LimitReached, FollowersInDoubt: resp.FollowersInDoubt}
	for _, f := range resp.Followers {
		if message, err = decodeMessage(f.Type, f.Message); err != nil {
			return nil, lostResponseError(err)
		}
		out.Followers = append(out.Followers, &mvcc.Response{Message: message})
	}
	return out, nil
}

// lostResponseError is the error of a command whose response cannot be encoded or decoded. As after a lost connection,
// the router does not know whether a write took effect.
func lostResponseError(err error) error {
	return status.Errorf(codes.Unavailable, "cannot encode or decode a command's response: %v", err)
}
