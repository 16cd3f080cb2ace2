// Package watch delivers the changes of keys and streams. It authorises nothing; package gateway does that.
//
// All changes can be read by rounds. A round is the versions of a span in an interval of timestamps, read page by page
// like a scan (internalpb.RoundRequest). A cursor is a position in a sequence of rounds, and a token is a cursor that a
// client holds.
//
// A round that reaches the present subscribes to its range (gate version.Push). The leader then pushes the later changes
// (package txn/push). A push is like a round of one page, but is ordered by version instead of by key. A subscription
// may end at any time, and the next round goes on from the cursor. So splits, merges, moves and restarts need no protocol.
//
// The life of a watch on a Subscription:
//
//  1. Subscription.Start makes a watcher with one part, which covers its whole span. A part has its own cursor.
//  2. A part that is far behind reads rounds alone (Subscription.catchUp).
//  3. feed.attach divides the part among the loops of its span. A loop serves all watches of a tenant in one range, and
//     is cut in two when a round meets the end of its range (loop.cut). It follows a subscription (loop.follow). If it
//     gets none, as for a stream that spans ranges, it reads rounds that wait for a change.
//  4. The part reads one more round alone, the bridge, up to the timestamp at which it joined. Meanwhile the loop's
//     changes for it gather in part.pending. Then the part is live, and loop.publish sends it its changes.
//  5. If the client does not keep up, the part leaves its loop with the loop's cursor, and returns to step 2.
//
// An OrderedWatch needs only the streams that its reader wants (gate version.Scale). Each of its parts has an interest, and
// receiver.update keeps a copy of it on the leader's store. The store leaves the other streams out of the pushes. Rounds are
// never filtered, and neither is a new subscription, so a new leader, a split or a merge has nothing to remember.
//
// After a gap, Hub.Resync lets a caller of Changes go on with what exists. Package consumer holds the history of tokens
// that are stored in cursors.
//
// Invariants:
//
//	I1. A part has sent exactly the changes before part.position. So nothing is lost or repeated in step 5, and the
//	    least position of a watcher's parts is its resolved timestamp.
//	I2. Loops and parts hold whole streams, so the records of a stream arrive in order even if it spans ranges.
//	I3. A watch gets no change that was read before the watch began. So it sees no body that was redacted by then.
//	I4. No loop waits for a client, and all queued changes are charged to a Budget.
//	I5. A loop takes a push only if it begins at the loop's cursor. So a lost, late or repeated push only costs a round.
//	I6. An OrderedWatch yields each change of a wanted stream in two cases, for as long as the stream stays wanted.
//	    a. The change reaches its leader's subscriptions after AwaitWanted has returned. By then, the subscription of the stream's
//	       part has ended, or its store has confirmed the stream, or it is not filtered yet. An ended one yields no later change,
//	       and a subscription is filtered only from an update on that makes the store's copy equal to the interest.
//	    b. The change is not older than a change of the stream's members, and the reader has called Want before its next call of
//	       Next. The store leaves out nothing of a stream until an update says that this change is handled (txn/push I6), and
//	       that update has the stream. If the change of members came by a round, the same holds for the subscription's start.
//	    If an update fails or is refused, its subscription ends, and the next one gets a new copy.
//
// Each loop has a goroutine, and so has each Subscription with parts that are behind, and each store that pushes to this
// node (receiver.poll) or has updates due (receiver.update).
// tenantFeeds.mu guards all state of one tenant, and is not held during a round. Hub.Close waits for the goroutines.
//
// To test: go test ./kv/gateway/watch ./kv/node -run Watch, go test ./chaos/bubble -run Push, and the simulator's
// checker "feeds". Decided in ADR 0060 and 0074.
package watch
