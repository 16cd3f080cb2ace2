// Package watch delivers the changes of keys and streams. It authorises nothing; package gateway does that.
//
// All changes are read by rounds. A round is the versions of a span in an interval of timestamps, read page by page
// like a scan (internalpb.RoundRequest). A cursor is a position in a sequence of rounds, and a token is a cursor that a
// client holds. Ranges keep no state of a watch, so splits, merges, moves and restarts need no protocol.
//
// The life of a watch on a Subscription:
//
//  1. Subscription.Start makes a watcher with one part, which covers its whole span. A part has its own cursor.
//  2. A part that is far behind reads rounds alone (Subscription.catchUp).
//  3. feed.attach divides the part among the loops of its span. A loop reads waiting rounds for all watches of a tenant
//     in one range, and is cut in two when it meets the end of its range (loop.cut).
//  4. The part reads one more round alone, the bridge, up to the timestamp at which it joined. Meanwhile the loop's
//     changes for it gather in part.pending. Then the part is live, and loop.publish sends it its changes.
//  5. If the client does not keep up, the part leaves its loop with the loop's cursor, and returns to step 2.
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
//
// Each loop has a goroutine, and so has each Subscription with parts that are behind. tenantFeeds.mu guards all state of
// one tenant, and is not held during a round. Hub.Close waits for the goroutines.
//
// To test: go test ./kv/gateway/watch ./kv/node -run Watch, and the simulator's checker "feeds". Decided in ADR 0060.
package watch
