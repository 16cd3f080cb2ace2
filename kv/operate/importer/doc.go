// Package importer appends the messages of a file to streams, one stream for each conversation. The file holds JSON
// objects or CSV, and may be compressed with gzip. The importer is an ordinary user of package client.
//
// The life of a message:
//
//  1. reader.read finds the format, and reader.message turns each object or row into a message.
//  2. importer.dispatch creates the tenant if necessary, and passes the message to the worker of its conversation.
//  3. stream.add collects a batch. stream.settle removes the messages that the stream already has.
//  4. stream.flush appends the rest, on condition that the stream has not grown since settle. If it has, or if the
//     outcome is unknown, flush settles again.
//
// Invariants:
//
//	I1. If Run succeeds, each message was appended, or was found in its stream with the same client id and body, or
//	    is counted in Summary.Unverified.
//	I2. No run appends a message that its stream holds, wherever earlier runs were interrupted. The importer keeps no
//	    state outside the streams.
//	I3. The body of a message never changes between releases, because I1 compares bodies.
//
// Goroutines: Run owns one reader and Config.Parallel workers. Each stream belongs to one worker, so there are no locks.
//
// How to test it: go test ./kv/operate/importer.
package importer
