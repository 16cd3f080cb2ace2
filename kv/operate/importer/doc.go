// Package importer appends the messages of a file to streams, one stream for each conversation. The file holds JSON
// objects or CSV, or is an export of Slack or Telegram, whose conversations also get members. The importer is an
// ordinary user of package client, and fills new tenants through package load.
//
// The life of a message:
//
//  1. reader.open decodes the file, and reader.readSource or reader.readFolder finds its format.
//  2. reader.message turns each object or row into a message. For an export, a chat sorts them first, and ends with the
//     members. importer.file finds its conversation. reader.pass checks each message against the earlier ones.
//     With Config.Sort, the messages of JSON and CSV first wait in a sorter until the file ends.
//     importer.take sends it on its tenant's route. A new tenant's messages take the second list of steps.
//  3. importer.dispatch creates the tenant if necessary, and passes the message to the worker of its conversation.
//     Those of JSON and CSV wait there in a backlog for others of their conversation.
//  4. stream.add collects a batch. stream.settle removes the messages that the stream already has.
//  5. stream.flush appends the rest, on condition that the stream has not grown since settle. If it has, or if the
//     outcome is unknown, flush settles again.
//  6. stream.storeReactions annotates the new records. At the end of a chat, stream.end stores its title, members and state.
//     With Config.Members, reader.passAuthors ends the conversations of JSON and CSV after the whole file.
//
// With Config.Load, a tenant that does not exist gets its messages so:
//
//  3. stage.add groups the records by conversation in a temporary file, with the members, titles and keys of the catalogue.
//  4. After the whole file, importer.checkStage adds the states, and importer.checkRoom asks for disk space.
//  5. importer.loadStage passes the rows to the loader. loads.finish makes the tenant serve, and saves a credential.
//  6. If appends could give another result, or the temporary space is too small, the tenant is not begun. The file is then read
//     again, and its messages take the first list of steps.
//
// Invariants:
//
//	I1. If Run succeeds, each message was appended, or was found in its stream with the same client id and body, or
//	    is counted in Summary.Unverified or Summary.Skipped. A message of an export also counts as found, with a warning, if the record has
//	    its client id and its original time.
//	I2. No run appends a message that its stream holds, wherever earlier runs were interrupted. Between runs, the importer
//	    keeps no state outside the streams and the catalogue.
//	I3. I1 compares bodies, so message.hasBody knows each body that a release has stored for a message.
//	I4. Memory does not grow with the number of messages or conversations. What must be remembered of each lies in a table.
//	I5. A message with an original time is appended only after all older messages and records of its conversation.
//	I6. A chat with an id gets its conversation in the catalogue before its first message is appended to a new stream. No chat
//	    with another id goes there afterwards, unless Config.Conversation names it.
//	I7. A record gets its reactions from the run that appends it, or from the next one if that is interrupted. No later run brings
//	    back a reaction that was withdrawn or erased.
//	I8. The body of a message of an export has no nested copy of another user's content, which that user's erasure would miss.
//	    Config.KeepQuotes waives this.
//	I9. A message that is stored with neither a text nor a known kind of content causes a warning.
//	I10. An import adds no member whom a finished import has known, unless Config.Readmit is set. It restores no deleted title, and
//	    moves no existing member's cursor past an unread message of the application. A deleted stream that an import has finished
//	    stays deleted, unless Config.ReimportDeleted is set.
//	I11. The loader and the appends give a tenant the same rows, apart from their versions.
//
// Goroutines: Run owns one reader and Config.Parallel workers. Each stream belongs to one worker. After these, up to as many
// goroutines finish loads. The only locks guard the types shared, inputClock, loads and Progress.
//
// How to test it: go test ./kv/operate/importer, and for the loader go test ./chaos/bubble -run Import.
package importer
