// Package conversation carries out the calls of the Conversations service that take more than one command: Inbox,
// Import, EraseUser and the edits of records. Package mvcc has the rows and commands, and package gateway admits the callers.
//
// The life of an Inbox:
//  1. If the caller wants a token, Service.Inbox takes a timestamp. It becomes the token.
//  2. It reads the user's list of joined streams from the index.
//  3. It reads each stream's head with the user's member row and cursor, in one call to each node (Service.entries).
//     What this node leads and has in memory, it takes in one pass for both steps (route.Router.CachedInbox).
//     If another node leads the index, its answer to step 2 has its part of step 3 (Service.LedInbox).
//  4. It sorts the conversations, or selects those that have changed and adds those that were left, and cuts a page.
//  5. Last records and annotations come with step 3 (inbox.previewsAtOnce). If the inbox has many pages, or they are too
//     large, it reads the conversations of the page again, with these previews.
//  6. A badge follows from the head and the last record, unless records may be redacted. Such conversations are scanned before
//     step 4 for the total and the order, and those of the page again for the bodies of their previews (Service.scanBadges).
//  7. Notices come with the member's state in step 3. Those whose records may have been recalled are checked (notices.go).
//
// A call that waits takes steps 2 and 3 from an online.Inbox, which reads only what has changed. The lists of the index
// travel in the calls of step 3, and only newly joined streams need another. For its later pages, a large inbox
// has its order in Listings, and only the conversations of the page are read.
//
// Invariants:
//
//	I1. All reads follow the token's timestamp, and see the newest state. So an answer has every change up to its token,
//	    and the next sync finds every later one by its version. No old version is needed, so tokens never expire.
//	I2. The index grants nothing: a conversation is returned only if the stream has the user's member row.
//	I3. EraseUser deletes an entry of the index only after it has erased that stream. So it can be interrupted anywhere.
//	I4. A token has a digest of the caller's rights. If they differ at a sync, it returns all conversations. So a device gets
//	    those that a role reveals, and then learns from the total that others are hidden.
//
// Listings is the package's only state, and has its own lock. The package's goroutines end with the call that has started them.
//
// To test: go test ./kv/node -run "Inbox|EraseUser"; go test ./txn/mvcc -run Conversations.
//
// Decided in ADR 0071.
package conversation
