package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// The chat of release 0.3.0 stored its rooms as plain streams. Those are public rooms as they are, but for two things
// that this file deals with. A new application needs neither.
//
//	records without a sender  the body names the author
//	key read/USER/NAME        the user's read cursor in the room

// isLegacyOf reports whether a user wrote a record that has no sender. Edit and Recall refuse such a record.
func isLegacyOf(user string, r client.Record) bool {
	return r.Sender == "" && messageOf(r).User == user
}

// adoptAuthor makes the author of a record without a sender a member of its public room. The assistant needs that for
// the questions that were left unanswered.
func (r rooms) adoptAuthor(ctx context.Context, room string, record client.Record) error {
	user := messageOf(record).User
	if record.Sender != "" || !validName.MatchString(user) {
		return nil
	}
	if err := r.join(ctx, user, room); !errors.Is(err, errNoSuchRoom) {
		return err
	}
	return nil
}

// adoptCursors makes a user a member of each room for which the user has a key, and moves the cursor there. It deletes
// each key last, so the next call finishes what a crash has left.
func (r rooms) adoptCursors(ctx context.Context, user string) error {
	prefix := []byte("read/" + user + "/")
	for item, err := range r.c.Scan(ctx, client.ScanOptions{Start: prefix, End: client.PrefixEnd(prefix)}) {
		if err != nil {
			return err
		}
		seq, err := strconv.ParseUint(string(item.Value), 10, 64)
		if err != nil {
			return fmt.Errorf("key %q holds no read cursor: %w", item.Key, err)
		}
		room := publicPrefix + string(item.Key[len(prefix):])
		if err = r.join(ctx, user, room); err == nil {
			err = r.markRead(ctx, user, room, seq)
		}
		if err != nil && !errors.Is(err, errNoSuchRoom) {
			return err
		}
		if _, err := r.c.Delete(ctx, item.Key, client.DeleteOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// adoptMutes moves the mutes that releases up to 0.7.0 kept in a user's own record into the private states. It empties the record
// last, so the next call finishes what a crash has left.
func (r rooms) adoptMutes(ctx context.Context, user string) error {
	record, err := r.ownRecord(ctx, user)
	var settings struct{ Muted []string }
	if err != nil || json.Unmarshal(record.Body, &settings) != nil || len(settings.Muted) == 0 {
		return err
	}
	for _, room := range settings.Muted {
		if err := r.mute(ctx, user, room, true); err != nil && !is[*rpcerr.NotMemberError](err) {
			return err
		}
	}
	record.Body = []byte("{}")
	if _, err = r.c.Edit(ctx, selfPrefix+r.alias(user), user, record); is[*rpcerr.ConditionFailedError](err) {
		return nil // another page was quicker
	}
	return err
}

// legacyRoomPattern matches the rooms of release 0.4.0, which have their title or their users in the name of the stream.
const legacyRoomPattern = privatePrefix + namePattern + `/` + idPattern + `|` + directPrefix + namePattern + `/` + namePattern

// legacyDirect returns such a room of two users if both are still in it, and otherwise "".
func (r rooms) legacyDirect(ctx context.Context, user, other string) (room string, err error) {
	room = directPrefix + min(user, other) + "/" + max(user, other)
	if head, err := r.c.Head(ctx, room); err != nil || head.Members < 2 {
		return "", err
	}
	return room, nil
}
