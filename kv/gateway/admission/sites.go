package admission

import (
	"errors"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/site"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the node's side of package site.

// checkGeneration refuses a caller who has been served by a newer primary of its tenant, or whose principal is a standby's.
func (s *Share) checkGeneration() error {
	if own := s.Principal.Generation(); own != 0 && own < s.call.Generation || s.Principal.Elsewhere() {
		return rpcerr.NotPrimary(own)
	}
	return nil
}

// checkWritable applies Config.Writable. Advisory locks store nothing, and their holders must be able to release them.
func (s *Share) checkWritable() error {
	if writable := s.control.cfg.Writable; writable != nil && s.Rule.Writes && s.call.Method != vipkvpb.KV_Lock_FullMethodName {
		return writable(s.Principal.Tenant())
	}
	return nil
}

// referToPeer marks the refusal of an unknown credential if the cluster has a peer, which may know it.
func (c *Control) referToPeer(err error) error {
	if c.cfg.HasPeer == nil || status.Code(err) != codes.Unauthenticated || !strings.Contains(err.Error(), "not known here") || !c.cfg.HasPeer() {
		return err
	}
	return status.Error(codes.Unauthenticated, status.Convert(err).Message()+site.UnknownHere)
}

// withoutGeneration returns the error of a call that was admitted. A NotPrimaryError with a generation would tell the
// caller that nothing was done.
func withoutGeneration(err error) error {
	if _, ok := errors.AsType[*rpcerr.NotPrimaryError](err); ok {
		return rpcerr.NotPrimary(0)
	}
	return err
}
