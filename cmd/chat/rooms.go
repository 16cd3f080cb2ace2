package main

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// rooms is the data of one tenant. No name contains the tenant: its credential keeps it apart from all others.
//
//	stream room/ROOM     the messages, numbered without gaps; a room exists once it has one
//	key read/USER/ROOM   the number of the last message that the user has read
//	key assistant        the position of the assistant
type rooms struct{ c *client.Client }

const (
	roomPrefix   = "room/"
	pageMessages = 50
)

func readKey(user, room string) []byte { return []byte("read/" + user + "/" + room) }

// message is the body of a record.
type message struct {
	User string `json:"user"`
	Text string `json:"text"`
}

func (m message) encode() []byte {
	b, _ := json.Marshal(m) // strings cannot fail
	return b
}

// posted is a message with what the store knows of it.
type posted struct {
	message
	Room    string    `json:"room"`
	Seq     uint64    `json:"seq"`
	ID      string    `json:"id"`
	Version uint64    `json:"version,string"` // too large for a number in JavaScript
	Time    time.Time `json:"time"`
	Edited  bool      `json:"edited"`
}

func postedOf(stream string, r client.Record) posted {
	p := posted{Room: strings.TrimPrefix(stream, roomPrefix), Seq: r.Seq, ID: r.ClientID, Version: r.Version,
		Time: r.AppendTime, Edited: r.State == client.RecordReplaced}
	if json.Unmarshal(r.Body, &p.message) != nil { // it was redacted, or appended by another program
		p.message = message{User: "?", Text: string(r.Body)}
	}
	return p
}

// create makes a room with its first message, unless the room exists.
func (r rooms) create(ctx context.Context, room string, first message) error {
	_, err := r.c.Append(ctx, roomPrefix+room, []client.Record{{Body: first.encode()}},
		client.AppendOptions{ExpectLastSeq: new(uint64(0))})
	if _, exists := errors.AsType[*rpcerr.StreamConflictError](err); exists {
		return nil
	}
	return err
}

// send appends a message. The browser chooses its id, and repeats the call until it gets an answer. The stream
// recognises the id for a day, so the message is stored once.
func (r rooms) send(ctx context.Context, room, id string, m message) error {
	_, err := r.c.Append(ctx, roomPrefix+room, []client.Record{{ClientID: id, Body: m.encode()}},
		client.AppendOptions{Remember: 24 * time.Hour})
	return err
}

var errNotYours = errors.New("only its author can edit a message")

// edit replaces the text of a message. It fails with *rpcerr.ConditionFailedError if another edit comes in between.
func (r rooms) edit(ctx context.Context, room string, seq uint64, m message) error {
	page, err := r.c.Read(ctx, roomPrefix+room, client.ReadOptions{After: seq - 1, Limit: 1})
	if err != nil {
		return err
	}
	if len(page.Records) == 0 || postedOf(room, page.Records[0]).User != m.User {
		return errNotYours
	}
	record := page.Records[0]
	record.Body = m.encode()
	_, err = r.c.Replace(ctx, roomPrefix+room, record)
	return err
}

// history returns a page of the messages before a number, the oldest first. If before is 0, it returns the last page.
func (r rooms) history(ctx context.Context, room string, before uint64) ([]posted, error) {
	page, err := r.c.Read(ctx, roomPrefix+room, client.ReadOptions{Before: before, Reverse: true, Limit: pageMessages})
	messages := []posted{}
	for _, record := range slices.Backward(page.Records) {
		messages = append(messages, postedOf(roomPrefix+room, record))
	}
	return messages, err
}

// markRead records that a user has read a room up to a message. SetMax never goes back, whichever window comes last.
func (r rooms) markRead(ctx context.Context, user, room string, seq int64) error {
	_, _, err := r.c.SetMax(ctx, readKey(user, room), seq, client.NumberOptions{})
	return err
}

// summary describes a room to a user. Last minus Read is the number of unread messages, so a message costs one write
// however many users there are.
type summary struct {
	Name string `json:"name"`
	Last uint64 `json:"last"`
	Read uint64 `json:"read"`
}

// list returns all rooms, ordered by name.
func (r rooms) list(ctx context.Context, user string) ([]summary, error) {
	read, prefix := map[string]uint64{}, readKey(user, "")
	for item, err := range r.c.Scan(ctx, client.ScanOptions{Start: prefix, End: client.PrefixEnd(prefix)}) {
		if err != nil {
			return nil, err
		}
		if read[string(item.Key[len(prefix):])], err = strconv.ParseUint(string(item.Value), 10, 64); err != nil {
			return nil, err
		}
	}
	all := []summary{}
	for stream, err := range r.c.Streams(ctx, roomPrefix) {
		if err != nil {
			return nil, err
		}
		name := strings.TrimPrefix(stream.Name, roomPrefix)
		all = append(all, summary{name, stream.Head.LastSeq, read[name]})
	}
	return all, nil
}

// follow passes new and edited messages of all rooms to deliver, until ctx ends or deliver fails. The first call has no
// messages, and says that the watch has begun. The watch survives the loss of nodes, but may then repeat messages.
func (r rooms) follow(ctx context.Context, deliver func([]posted) error) error {
	for batch, err := range r.c.Watch(ctx, client.StreamPrefix(roomPrefix), client.WatchOptions{}) {
		if err != nil {
			return err
		}
		messages := []posted{}
		for _, change := range batch.Changes {
			if change.Record.Seq != 0 {
				messages = append(messages, postedOf(change.Stream, change.Record))
			}
		}
		if err := deliver(messages); err != nil {
			return err
		}
	}
	return nil
}
