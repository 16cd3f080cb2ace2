package verify

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	callTimeout = 5 * time.Second // of the calls that hash nothing
	retryPause  = 100 * time.Millisecond

	equal      = vipkvpb.VerificationResult_VERIFICATION_RESULT_EQUAL
	incomplete = vipkvpb.VerificationResult_VERIFICATION_RESULT_INCOMPLETE
	diverged   = vipkvpb.VerificationResult_VERIFICATION_RESULT_DIVERGED
	noMajority = vipkvpb.VerificationResult_VERIFICATION_RESULT_UNDECIDED
)

// plain returns an error whose text reaches the caller, and which is not retried.
func plain(err error) error { return status.Error(codes.FailedPrecondition, err.Error()) }

// Verify has the leader of the range that holds key compare its replicas. It retries until ctx ends. With forLoad,
// Config.RateBytes does not apply.
func (v *Verifier) Verify(ctx context.Context, key []byte, forLoad bool) (*vipkvpb.Verification, error) {
	if err := v.cfg.ClusterVersion.Require(version.Checks, "comparing replicas"); err != nil {
		return nil, err
	}
	for {
		result, err := v.askLeader(ctx, key, forLoad)
		if retry := rpcerr.RetryOf(err); err == nil ||
			retry != rpcerr.Elsewhere && retry != rpcerr.Later && status.Code(err) != codes.Unavailable {
			return result, err
		}
		if v.clock.Sleep(ctx, retryPause) != nil {
			return nil, errors.Join(err, ctx.Err())
		}
	}
}

func (v *Verifier) askLeader(ctx context.Context, key []byte, forLoad bool) (*vipkvpb.Verification, error) {
	found, err := v.cfg.Lookup(ctx, key, 1)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 || found[0].LeaderStore == 0 {
		return nil, rpcerr.Throttled("the range has no known leader", retryPause)
	}
	result, err := ask(ctx, v, proto.StoreID(found[0].LeaderStore), internalpb.VerifierClient.Check, v.Check,
		&internalpb.ReplicaRef{RangeId: found[0].Desc.RangeId, ForLoad: forLoad})
	if err == nil && !keys.Within(key, result.Start, result.End) && result.Result != diverged {
		return nil, rpcerr.Throttled("the range was split", retryPause)
	}
	return result, err
}

// Check implements internalpb.VerifierServer.
func (v *Verifier) Check(ctx context.Context, req *internalpb.ReplicaRef) (*vipkvpb.Verification, error) {
	result, err := v.check(ctx, proto.RangeID(req.RangeId), req.ForLoad)
	return result, rpcerr.Encode(err)
}

// check compares the replicas of a range that this store leads, and acts on the result.
func (v *Verifier) check(ctx context.Context, id proto.RangeID, forLoad bool) (*vipkvpb.Verification, error) {
	if !v.cfg.ClusterVersion.Open(version.Checks) { // the caller may have learned of the version first
		return nil, rpcerr.Throttled("the node does not use the cluster's version yet", retryPause)
	}
	led, err := v.cfg.Store.Begin(id)
	if err != nil {
		return nil, err
	}
	result := &vipkvpb.Verification{RangeId: uint64(id), Start: led.Descriptor.Start, End: led.Descriptor.End}
	for _, p := range led.Descriptor.Replicas {
		result.Replicas = append(result.Replicas, &vipkvpb.VerifiedReplica{
			StoreId: p.StoreId, ReplicaId: p.ReplicaId, Voter: p.Role != internalpb.ReplicaRole_LEARNER})
	}
	// An older node would answer with another kind of digest, and be outvoted.
	forLoad = forLoad && v.cfg.ClusterVersion.Open(version.Guarantees)
	if err := v.collect(ctx, result, forLoad); err != nil {
		return nil, err
	}
	outvoted := judge(result)
	v.metrics.checks.WithLabelValues(proto.Word(result.Result)).Inc()
	if err := v.act(ctx, result, outvoted); err != nil {
		return result, err
	}
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := v.noteCompleteness(limited, result); err != nil { // the result holds without the system range
		v.cfg.Logger.Warn("the warning of an incomplete comparison was not updated", "range", result.RangeId, "error", err)
	}
	return result, nil
}

// forEach calls f concurrently for the replicas that have neither failed nor a quarantine, and notes its errors.
func (v *Verifier) forEach(result *vipkvpb.Verification, f func(i int, store proto.StoreID) error) {
	var calls []func()
	for i, r := range result.Replicas {
		if r.Error != "" || r.Diverged {
			continue
		}
		calls = append(calls, func() {
			if err := f(i, proto.StoreID(r.StoreId)); status.Code(err) == codes.Unavailable {
				r.Error = "its node does not answer"
			} else if err != nil {
				r.Error = status.Convert(err).Message()
			}
		})
	}
	wait.All(v.clock, calls...)
}

// collect fills in the digests of the replicas, all of one index (I1).
func (v *Verifier) collect(ctx context.Context, result *vipkvpb.Verification, forLoad bool) error {
	check := rand.Uint64() | 1
	indexes, ingesting := make([]uint64, len(result.Replicas)), make([]bool, len(result.Replicas))
	v.forEach(result, func(i int, store proto.StoreID) error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		r := result.Replicas[i]
		pinned, err := ask(ctx, v, store, internalpb.VerifierClient.Pin, v.Pin, &internalpb.PinRequest{
			Check: check, Replica: &internalpb.ReplicaRef{RangeId: result.RangeId, ReplicaId: r.ReplicaId, ForLoad: forLoad}})
		if r.Diverged = pinned.GetQuarantined(); !r.Diverged {
			indexes[i], ingesting[i] = pinned.GetIndex(), pinned.GetIngesting()
		}
		return err
	})
	indexes = slices.DeleteFunc(indexes, func(index uint64) bool { return index == 0 })
	busy := len(slices.Compact(indexes)) > 1 || slices.Contains(ingesting, true)
	if busy {
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		err := v.cfg.Store.Checkpoint(limited, proto.RangeID(result.RangeId), check)
		cancel()
		if err != nil { // the pins expire
			return rpcerr.Throttled("the range has logged no checkpoint: "+err.Error(), retryPause)
		}
	}
	answers := make([]*internalpb.DigestResponse, len(result.Replicas))
	waiting, patience, stop := newPatience(ctx, result.Replicas, forLoad)
	defer stop()
	v.forEach(result, func(i int, store proto.StoreID) (err error) {
		answers[i], err = ask(waiting, v, store, internalpb.VerifierClient.Digest, v.Digest,
			&internalpb.DigestRequest{Check: check, AtCheckpoint: busy})
		if err != nil {
			return cmp.Or(context.Cause(waiting), err)
		}
		if result.Replicas[i].Voter {
			patience.answered()
		}
		return nil
	})
	for i, a := range answers {
		switch r := result.Replicas[i]; {
		case a == nil:
		case result.Index != 0 && a.Index != result.Index:
			r.Error = "it has answered for another index"
		default:
			result.Index, result.Start, result.End = a.Index, a.Start, a.End
			r.Digest, r.Bytes = a.Digest, a.Bytes
		}
	}
	return ctx.Err()
}

// judge sets the result from the digests. It marks the replicas that differ from a majority of all voters, and returns
// them. A learner counts for no majority.
func judge(result *vipkvpb.Verification) (outvoted []*vipkvpb.VerifiedReplica) {
	votes, voters, compared := map[string]int{}, 0, 0
	for _, r := range result.Replicas {
		vote := 0
		if r.Voter {
			vote = 1
		}
		voters += vote
		if len(r.Digest) > 0 {
			votes[string(r.Digest)] += vote
			compared += vote
		}
	}
	var majority []byte
	for digest, n := range votes {
		if 2*n > voters {
			majority = []byte(digest)
		}
	}
	for _, r := range result.Replicas {
		if majority != nil && len(r.Digest) > 0 && !bytes.Equal(r.Digest, majority) {
			r.Diverged, outvoted = true, append(outvoted, r)
		}
	}
	switch {
	case majority == nil && len(votes) > 1:
		result.Result = noMajority
	case slices.ContainsFunc(result.Replicas, (*vipkvpb.VerifiedReplica).GetDiverged):
		result.Result = diverged
	case compared < voters:
		result.Result = incomplete
	default:
		result.Result = equal
	}
	return outvoted
}

// act quarantines the outvoted replicas, and raises or ends the range's alarm. The quarantine comes first, because it
// must not wait for the system range.
func (v *Verifier) act(ctx context.Context, result *vipkvpb.Verification, outvoted []*vipkvpb.VerifiedReplica) error {
	id := proto.RangeID(result.RangeId)
	if result.Result == equal {
		return v.endAlarm(ctx, id, "all its voters have the same data again")
	}
	if len(outvoted) == 0 && result.Result != noMajority {
		return nil
	}
	for _, r := range outvoted {
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		_, err := ask(limited, v, proto.StoreID(r.StoreId), internalpb.VerifierClient.Quarantine, v.Quarantine,
			&internalpb.QuarantineRequest{Start: result.Start, End: result.End,
				Replica: &internalpb.ReplicaRef{RangeId: result.RangeId, ReplicaId: r.ReplicaId}})
		cancel()
		if err != nil {
			r.Error = "it is not quarantined yet: " + status.Convert(err).Message()
			v.schedule.retry(id, v.cfg.NowMs())
		}
	}
	return v.raiseAlarm(ctx, result)
}
