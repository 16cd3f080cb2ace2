package load

import (
	"cmp"
	"context"
	"math"
	"sort"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/fanout"
	"github.com/vipkv/vipkv/proto/diskroom"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const defaultReplicas = 3

// Need describes the rows of a load before it begins.
type Need struct {
	Tenant string
	Policy *vipkvpb.PlacementPolicy
	// RoughBytes is a guess of their size, which costs nothing. It may be wrong in either direction.
	RoughBytes uint64
	// Measure passes all rows to a Size. It may stop at an error, which the load then meets and reports.
	Measure func(*Size)
}

// CheckRoom returns a *rpcerr.DiskFullError if the rows cannot fit on the cluster's disks.
//
// A source may be far larger than the state that it leads to, so a guess must refuse nothing. It only decides whether the rows are
// measured, which reads them all. A tenant that exists is not checked, because an earlier attempt may have stored any part of it.
// The nodes stop each load that passes here and does not fit.
func (p *Pool) CheckRoom(ctx context.Context, need Need) error {
	if fits(p.nodes.Live(ctx), need.Policy, need.RoughBytes) {
		return nil
	}
	if _, err := p.admin.GetTenant(ctx, need.Tenant); status.Code(err) != codes.NotFound {
		return err
	}
	codec, err := encryption.NewCodec()
	if err != nil {
		return err
	}
	size := &Size{codec: codec}
	need.Measure(size)
	nodes, err := p.admin.ListNodes(ctx)
	if err != nil || fits(nodes, need.Policy, size.bytes) {
		return err
	}
	most := mostThatFits(size.bytes, func(n uint64) bool { return fits(nodes, need.Policy, n) })
	return &rpcerr.DiskFullError{DiskFull: &vipkvpb.DiskFull{NeededBytes: size.bytes, FreeBytes: most}}
}

// mostThatFits returns the largest size up to limit that fits, or 0.
func mostThatFits(limit uint64, fits func(bytes uint64) bool) uint64 {
	return uint64(sort.Search(int(min(limit, math.MaxInt)), func(n int) bool { return !fits(uint64(n) + 1) }))
}

func knowsSpace(n *vipkvpb.Node) bool {
	return n.DiskReserveBytes != 0 && n.State == vipkvpb.NodeState_NODE_STATE_LIVE
}

// fits reports whether the nodes may have room for all replicas of so many bytes. A node holds at most one replica of each row.
// It counts as having room if its space is unknown, or if the ranges can do without it.
func fits(nodes []*vipkvpb.Node, policy *vipkvpb.PlacementPolicy, bytes uint64) bool {
	return fitsAsPart(nodes, policy, bytes, bytes)
}

// fitsAsPart is fits for the next bytes of a load that then has loadBytes.
func fitsAsPart(nodes []*vipkvpb.Node, policy *vipkvpb.PlacementPolicy, bytes, loadBytes uint64) bool {
	var suited, low, room uint64
	for _, n := range nodes {
		if !fanout.Admits(n, policy.GetRequire()) {
			continue
		}
		switch suited++; {
		case !knowsSpace(n):
			room += bytes
		case n.DiskFreeBytes < n.DiskReserveBytes:
			low++
		default:
			room += min(bytes, diskroom.ForLoad(n.DiskFreeBytes, n.DiskReserveBytes, loadBytes))
		}
	}
	if suited == 0 { // Begin names what the policy lacks
		return true
	}
	replicas := min(uint64(cmp.Or(policy.GetReplicas(), defaultReplicas)), (suited-1)|1) // odd
	return room >= (replicas-min(low, replicas/2))*bytes
}

// Size adds up the least space that rows take on one replica. It counts only their ciphertext, because a store compresses the rest.
type Size struct {
	codec *encryption.Codec
	bytes uint64
}

// Key counts a plain key. One that expires soon may be gone before it is loaded.
func (s *Size) Key(item *vipkvpb.Item) error {
	if item.ExpiresMs == 0 || time.Until(time.UnixMilli(item.ExpiresMs)) > time.Hour {
		s.bytes += uint64(s.codec.CiphertextBytes(item.Value))
	}
	return nil
}

// Record counts a record.
func (s *Size) Record(_ []byte, rec *vipkvpb.Record) error {
	if rec.State != vipkvpb.RecordState_RECORD_REDACTED {
		s.bytes += uint64(s.codec.CiphertextBytes(rec.Body))
	}
	return nil
}

// Head counts nothing.
func (*Size) Head([]byte, *vipkvpb.HeadResponse) error { return nil }

// Annotation counts nothing.
func (*Size) Annotation([]byte, *vipkvpb.Annotation) error { return nil }

// Member counts nothing.
func (*Size) Member([]byte, *vipkvpb.Member) error { return nil }
