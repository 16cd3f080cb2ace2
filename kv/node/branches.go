package node

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/backoff"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/proto/wait"
)

// This file begins the tenants' branches in a restored or recovered cluster (package branch). Its running nodes do that, because
// only they can write to a range with several replicas, and because calls begin while the cluster is down.

// branchRecord names a local record with a timestamp above all inherited versions. It is 0 once the branches have begun.
const branchRecord = "branch-at"

// dueBranches is zero unless the node must begin the branches before it serves a tenant.
type dueBranches struct {
	at    proto.Timestamp
	begun chan struct{}
}

// orderBranches writes branchRecord, unless older nodes may run on the stores.
func (d descent) orderBranches(stores []*openedCopy) error {
	newest := version.First
	for _, o := range stores {
		stored, err := member.ReadVersion(o.store)
		if err != nil {
			return fmt.Errorf("%s: %w", o.DataDir, err)
		}
		newest = max(newest, version.Of(stored.Version))
	}
	if newest < version.Branches {
		return nil
	}
	for _, o := range stores {
		if err := writeNumber(o.store, branchRecord, uint64(proto.MakeTimestamp(d.boundMs, 0))); err != nil {
			return fmt.Errorf("%s: %w", o.DataDir, err)
		}
	}
	return nil
}

func (n *Node) openBranches() error {
	at, err := readNumber(n.engine, branchRecord)
	if at != 0 {
		n.branches = dueBranches{proto.Timestamp(at), make(chan struct{})}
	}
	return err
}

// beginBranches returns when the branches have begun, or ctx has ended.
func (n *Node) beginBranches(ctx context.Context) error {
	if n.branches.at == 0 {
		return nil
	}
	retry := backoff.Policy{Min: 50 * time.Millisecond, Max: 700 * time.Millisecond}
	for failures := 1; ; failures++ {
		attempt, cancel := context.WithTimeout(ctx, 30*time.Second)
		_, err := n.member.Commits().Begin(attempt) // a branch must not be dated before the cluster can write
		if err == nil {
			err = n.registry.BranchAll(attempt, n.id.Member.Cluster, n.branches.at)
		}
		if cancel(); err == nil {
			close(n.branches.begun)
			return writeNumber(n.engine, branchRecord, 0)
		}
		if failures%10 == 0 {
			n.log.Warn("tenants are not served until their streams have new epochs", "error", err)
		}
		if err := (wait.Real{}).Sleep(ctx, retry.Pause(failures-1)); err != nil {
			return err
		}
	}
}
