// Package online serves the watches of users' inboxes (vipkvpb.WatchTarget.inbox), and the calls of Inbox that wait. It keeps
// no history: a caller catches up with Inbox and History. It authorises nothing; package gateway does that.
//
// The life of a watch:
//
//  1. Session.Start makes a follower. The tenant's first one starts the feed, which reads the changes of the tenant's
//     streams from one watch.OrderedWatch. It gets all changes of members, and the others of the streams that it wants.
//  2. Once the feed runs, a loader lists the user's streams, and waits until their leaders know that the feed wants them. It
//     reads the conversations, and then takes a timestamp. Meanwhile the user's member changes gather in follower.early.
//  3. feed.admit merges both by version, and adds the follower to the members of each stream. The first event says sync.
//  4. feed.apply passes each change to the members of its stream, as one event for each Session, and follows the joins
//     and removals.
//  5. A follower for whose event there is no room is lost: it gets no changes until there is room for another sync.
//
// The life of a wait:
//
//  1. Service.OpenInbox returns the node's copy of the user's conversations, and starts the feed if necessary.
//  2. Inbox.Read reads the conversations that are new or stale. Inbox.Wait returns when the feed has marked another.
//  3. After Inbox.Close, the feed keeps marking the copy for a while, for the user's next call.
//
// Invariants:
//
//	I1. The feed applies each stream's changes by version. So at each change, the stream's members are those of that time.
//	I2. After a sync, a follower gets exactly the user's changes above follower.from, until it is lost. from is a timestamp
//	    from after the watch's start, so no body is sent that was redacted by then.
//	I3. The feed never waits for a client. Followers and queued events are charged to their caller's budget.
//	I4. A follower resumes, with its token's timestamp as from, only if its streams have had no change since. The read has
//	    seen each change that the feed had applied before it began, and touches has those during the load. So all changes
//	    above from are newer than the watch, as I2 requires, and the feed has yet to apply them.
//	I5. Inbox.Read misses no change up to its timestamp, however far the feed is behind. A stream is listed in the feed before
//	    it is read. Each later change has been marked, or Changes.LookAhead finds it. New streams come from the index.
//	I6. The feed wants a stream while it has a member, a copy or a candidate. It learns of a stream in one of two ways, and
//	    neither leaves a gap (watch I6). If the index names the stream, Changes.AwaitWanted precedes the read of the conversation and
//	    the follower's timestamp. So whatever a leader has left out is older than both. If a change of members names it, the feed
//	    wants it before the next call of Changes.Next, and gets all changes from that one on.
//
// Each feed has a goroutine, and up to loadersMax more while watches start. So has each Inbox that no call uses. tenant.mu
// guards all state of one tenant, and is not held during a read. Service.Close waits for the goroutines.
//
// To test: go test ./kv/gateway/online; go test ./kv/node ./chaos/bubble -run Online. Decided in ADR 0074.
package online
