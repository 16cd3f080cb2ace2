package importer

import (
	"fmt"
	"time"
)

// This file has the steps that depend on the order of the messages.

const (
	importTimesHint = "--times import gives the records the time of the import"
	sortHint        = "give --sort, which orders the messages by time"
	lateSortHint    = sortHint + "; first delete the streams that this run has begun (vipkv stream delete)"
)

// checkOrder looks for a message that is older than the previous one of its conversation. A stream refuses that with original
// times (I5). Without them, it causes a warning.
func (r *reader) checkOrder(m message, at time.Time) error {
	key, ms := keyOf(m.tenant, m.conversation), at.UnixMilli()
	var previous [2]uint64
	found, err := r.seen.times.get(key, previous[:])
	switch before := int64(previous[0]); {
	case err != nil:
		return err
	case !found || ms >= before:
	case r.times == TimesOriginal:
		hint := lateSortHint
		if m.mayChange {
			hint = "the message lies too far from its place in the export; " + importTimesHint
		} else if r.writesLast {
			hint = sortHint
		}
		return &Error{Invalid, fmt.Sprintf("%s: the time goes backwards, from %s at line %d to %s", m.where(),
			timeText(time.UnixMilli(before)), previous[1], timeText(at)), hint}
	case m.mayChange:
		r.warn(m.line, "the time goes backwards, because the message lies too far from its place in the export")
	default:
		r.warn(m.line, "the time goes backwards, and the conversation keeps the order of the file; "+
			"to order it by time, import it into a new stream with --sort")
	}
	return r.seen.times.put(key, uint64(ms), uint64(m.line))
}

// passInOrder passes on a message of JSON or CSV whose turn has come.
func (r *reader) passInOrder(m message, at time.Time) (err error) {
	m.file = r.file
	if r.makeIDs {
		if m.clientID, err = r.makeID(m, at); err != nil {
			return err
		}
	}
	if err := r.pass(m, at); err != nil || !r.members {
		return err
	}
	return r.noteAuthor(m)
}

// makeID returns a client id that each export of the conversation gives to the message: its second, a hash of its sender, and its
// number among the messages that share these. The text is no part of it, because a recalled message keeps its id.
func (r *reader) makeID(m message, at time.Time) (string, error) {
	sender := keyOf(m.sender)
	prefix := fmt.Sprintf("%d-%x", at.Unix(), sender[:4])
	key := keyOf(m.tenant, m.conversation, prefix)
	var count [1]uint64
	if _, err := r.seen.madeIDs.get(key, count[:]); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s-%d", prefix, count[0]+1), r.seen.madeIDs.put(key, count[0]+1)
}
