// Package push decides which changes a leader may push to its subscribers, and when. It is PURE.
//
// It reads no store and sends nothing. Package txn feeds it, under one mutex, and package kv/gateway/watch receives the
// pushes. A subscription lives only in the leader's memory, and may end at any time: the subscriber then reads a round
// from its last timestamp, and subscribes again.
//
// The life of a change:
//
//  1. Lane.Begin registers a group of writes before it takes its timestamps, and Lane.Stamp tells them.
//  2. When the group's log entry is applied, Lane.Apply copies its rows, still sealed, into the subscriptions that want
//     them. Lane.Finish removes the group.
//  3. Groups end in any order of their timestamps, and a transaction writes its versions after its commit. So a
//     subscription holds a row until its timestamp is resolved: no group in flight and no intent in the span can
//     produce a version at or below it.
//  4. Outbox.Take returns the resolved rows of all subscriptions of one subscriber, in the order of their timestamps.
//
// Without writes, Lane.Close resolves a timestamp that the leader has confirmed.
//
// A subscriber that serves online users needs only their streams. It sends the store a copy of its interest (Outbox.Update), and
// the subscription then neither holds nor decrypts the rows of other streams. Such rows cause no push: the subscriber's
// position moves with its next change, or with Lane.Close. Package kv/gateway/watch argues why this loses nothing (I6 there).
//
// Invariants:
//
//	I1. A push (from, to] has every version of the span in that interval, except as I6 allows. Its from is the to of the previous push.
//	I2. Lane.confirmed was handed out by the oracle before this store was last seen to lead the range in the lane's term
//	    and epoch. So all groups that begin later, on any store, get greater timestamps. An applied entry is such a proof
//	    for its own timestamps, which is why a push needs no call to the oracle.
//	I3. A started subscription knows all intents in its span, and all groups in flight that write there. See
//	    Subscription.Start.
//	I4. No body is taken from an outbox after its record was redacted, erased or truncated.
//	I5. An outbox, its interests and each of its subscriptions have bounded sizes. Nothing waits for a subscriber.
//	I6. A subscription leaves out a row only if its stream is not in the interest, and the subscriber has said that the interest
//	    reflects the subscription's start and all changes of the stream's members so far. Each write of a stream latches its head
//	    and waits for an intent there, so no row reaches Lane.Apply before an earlier change of its stream's members.
//	    Members, intents and erasures count for all streams.
//
// To test: go test ./txn/push ./txn -run Push, and the simulator's checker "feeds". Decided in ADR 0060 and 0074.
package push
