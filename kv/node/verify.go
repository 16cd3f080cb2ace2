package node

import (
	"context"
	"errors"
	"slices"

	"github.com/vipkv/vipkv/kv/gateway/admin"
	"github.com/vipkv/vipkv/kv/node/verify"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (n *Node) newVerifier() *verify.Verifier {
	return verify.New(verify.Config{Self: n.id.Member.Store, Store: n.store.Calls, Engine: n.engine,
		Dial: n.member.Dial, Lookup: n.member.Steps().Lookup, System: n.member.SystemKV(), NowMs: n.member.ClusterMs,
		Interval: n.cfg.VerifyInterval, RateBytes: n.cfg.VerifyRateBytes, ClusterVersion: n.member.Version,
		Yield: n.member.Yield, Events: n.events.Record, Logger: n.log, Registerer: n.metrics})
}

func (n *Node) safeguards() admin.Safeguards {
	return admin.Safeguards{Verify: n.verifier.Verify, Alarms: n.alarms, Warnings: n.warnings, Refusals: n.gate.refusals.current,
		Lineage: n.lineage, Events: n.events.Record}
}

// alarms returns the problems that are recorded in the system range, and the old nodes that serve.
func (n *Node) alarms(ctx context.Context) ([]*vipkvpb.Problem, error) {
	differing, err := n.verifier.Problems(ctx)
	held, heldErr := n.registry.RecoveryProblems(ctx, n.member.ClusterMs())
	damaged, damagedErr := n.damage.Problems(ctx)
	return slices.Concat(n.guard.Problems(), damaged, differing, held), errors.Join(err, heldErr, damagedErr)
}

func (n *Node) warnings(ctx context.Context) ([]string, error) {
	uncompared, err := n.verifier.Warnings(ctx)
	return append(n.guard.Warnings(), uncompared...), err
}
