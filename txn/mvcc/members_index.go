package mvcc

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/memberstate"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the index of conversations, and the commands with which an inbox is read.

func listOf(left bool) keys.List {
	if left {
		return keys.Left
	}
	return keys.Joined
}

// joinedSpan returns the span of the list of joined streams that contains a replicated key. ok is false if there is none.
func joinedSpan(key []byte) (s span, ok bool) {
	end, ok := joinedLength(key)
	if !ok {
		return span{}, false
	}
	return span{key[:end:end], streamEnd(key[:end])}, true
}

// joinedLength is joinedSpan for the length of the list's prefix alone.
func joinedLength(key []byte) (n int, ok bool) {
	const at = keys.TenantLength
	if len(key) < at+2 || key[at] != byte(keys.SpaceInternal) || key[at+1] != byte(keys.Joined) {
		return 0, false
	}
	return nameEnd(key, at+2)
}

// parseIndexKey returns the parts of a replicated key of the index. stream aliases key.
func parseIndexKey(key []byte) (user string, list keys.List, stream []byte) {
	const at = keys.TenantLength + 2
	end, ok := nameEnd(key, at)
	if !ok {
		return "", 0, nil
	}
	return string(unescapeName(key[at : end-2])), keys.List(key[at-1]), key[end:]
}

// addIndex completes a prewrite whose mutations lie in the index. Only joins add data: the entries in the other list come
// from removals, which a full disk must not refuse.
func (c *Command) addIndex(mutations []*vipkvpb.Mutation) {
	c.latchJoinedLists()
	c.AddsData = slices.ContainsFunc(mutations, func(m *vipkvpb.Mutation) bool { return !m.Delete && m.Key[0] == byte(keys.Joined) })
}

// eachEntry calls visit with each key of a span of the index, its stored intent or nil, and its newest version. It may pass
// over keys that have neither an intent nor a version above since. It stops when visit returns false.
func (e *eval) eachEntry(s span, since uint64, visit func(key, intent []byte, f *foundVersion) (bool, error)) (err error) {
	o := storage.IterOptions{}
	if o.Lower, o.Upper = keys.DataSpan(s.lo, s.hi); since != 0 {
		o.MinTS, o.MaxTS = min(since, uint64(keys.NewestVersion)-1)+1, uint64(keys.NewestVersion)
	}
	it, err := e.Reader.NewIter(o)
	if err != nil {
		return fmt.Errorf("read the index of conversations: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	var prefix []byte
	var f foundVersion // outside the loop, because it escapes
	for ok := it.SeekGE(o.Lower); ok; {
		k, v := it.Item()
		prefix = append(prefix[:0], k[:keys.Split(k)]...)
		key, ts, err := keys.ParseData(k)
		if err != nil {
			return rpcerr.Integrity(err.Error())
		}
		key = prefix[1 : 1+len(key)]
		var intent []byte
		if ts == 0 {
			intent = bytes.Clone(v)
		}
		if ts == 0 || ts > keys.NewestVersion { // an intent or a mark
			ok = it.SeekGE(keys.Version(key, keys.NewestVersion))
		}
		if f = (foundVersion{}); ok && isVersionOf(it, prefix) {
			if f, err = parseItem(it.Item()); err != nil {
				return err
			}
			ok, f.rest = it.NextPrefix(), nil
		}
		if more, err := visit(key, intent, &f); err != nil || !more {
			return err
		}
	}
	return nil
}

func (c *Command) index(r *internalpb.IndexRequest) error {
	list := listOf(r.Left)
	whole := span{keys.Index(c.Tenant, list.Entry(r.User, r.From)), keys.Index(c.Tenant, list.End(r.User))}
	c.Spans, c.NeedsNoSealer = []Span{{Start: whole.lo, End: whole.hi}}, true
	if !r.Left {
		c.Cache = CacheStreams
	}
	c.run = func(e *eval) (gproto.Message, error) { return e.index(r, whole) }
	return ValidUser("user", r.User)
}

// indexBlockEntries is the number of entries that are allocated together.
const indexBlockEntries = 16

func (e *eval) index(r *internalpb.IndexRequest, whole span) (*internalpb.IndexResponse, error) {
	if err := e.checkInRange(whole.lo); err != nil {
		return nil, err
	}
	resp, part, nameAt := &internalpb.IndexResponse{}, e.clip(whole.lo, whole.hi), len(whole.lo)-len(r.From)
	if bytes.HasPrefix(part.hi, whole.lo[:nameAt]) {
		resp.Next = bytes.Clone(part.hi[nameAt:])
	}
	limit, visits, size := cmp.Or(int(r.Limit), maxScanVisits), 0, 0
	var unused []internalpb.IndexEntry
	return resp, e.eachEntry(part, r.Since, func(key, intent []byte, f *foundVersion) (bool, error) {
		if visits++; len(resp.Entries) == limit || visits > maxScanVisits || size >= MaxPageBytes {
			resp.Next = bytes.Clone(key[nameAt:])
			return false, nil
		}
		if intent != nil {
			if err := e.checkIntent(key, intent, 0); err != nil {
				return false, err
			}
		}
		if f.kind == kindPut && uint64(f.ts) > r.Since {
			if len(unused) == 0 {
				unused, resp.Entries = make([]internalpb.IndexEntry, indexBlockEntries), slices.Grow(resp.Entries, indexBlockEntries)
			}
			entry := &unused[0]
			e.expectItems, unused = len(unused), unused[1:]
			entry.Stream, entry.Version = append(e.alloc(len(key)-nameAt), key[nameAt:]...), uint64(f.ts)
			resp.Entries = append(resp.Entries, entry)
			size += len(key)
		}
		return true, nil
	})
}

func (c *Command) dropIndex(r *internalpb.DropIndexRequest) error {
	key := keys.Index(c.Tenant, listOf(r.Left).Entry(r.User, r.Entry.GetStream()))
	c.initWrite(r, nil, key)
	c.latchJoinedLists()
	c.run = func(e *eval) (gproto.Message, error) {
		if err := e.checkInRange(key); err != nil {
			return nil, err
		}
		last, err := e.lookup(key, 0)
		if err == nil && last.kind == kindPut && uint64(last.ts) == r.Entry.Version {
			err = cmp.Or(e.write(key, &last, &header{kind: kindTombstone, start: e.Now}, nil, nil), e.adjustJoined(key, -1))
		}
		return &internalpb.Empty{}, err
	}
	return cmp.Or(ValidUser("user", r.User), validStream(r.Entry.GetStream()))
}

func (c *Command) inboxPart(r *internalpb.InboxPartRequest) error {
	c.OneRange, c.Cache, c.ReadsMembers, c.Spans = true, CacheStreams, true, make([]Span, len(r.Streams))
	size := 0
	for _, name := range r.Streams {
		size += keys.StreamPrefixOverhead + len(name) + 3
	}
	all := make([]byte, 0, size) // the key of each head, and the byte that ends its span
	for i, name := range r.Streams {
		from := len(all)
		all = append(keys.AppendStreamPrefix(all, c.Tenant, name), keys.PartTail, rowHead, 0)
		c.Spans[i] = Span{Start: slices.Clip(all[from : len(all)-1]), End: slices.Clip(all[from:])}
	}
	c.run = func(e *eval) (gproto.Message, error) { return e.inboxPart(r) }
	return ValidUser("user", r.User)
}

// ConversationBytes returns what a conversation counts against the byte limit of an inbox.
func ConversationBytes(c *vipkvpb.Conversation) int {
	const overhead = 192 // at least its numbers, encoded
	return overhead + len(c.GetStream()) + len(c.GetMember().GetUser()) + len(c.GetMember().GetData()) +
		c.GetMember().GetState().SizeVT() + previewBytes(c)
}

// previewBytes returns the size of the parts of a conversation that a caller must ask for.
func previewBytes(c *vipkvpb.Conversation) int {
	return recordContentBytes(c.GetLastRecord()) + c.GetAnnotation().SizeVT() + c.GetBadge().SizeVT()
}

func (e *eval) inboxPart(r *internalpb.InboxPartRequest) (*internalpb.InboxPartResponse, error) {
	resp, bytesLeft := &internalpb.InboxPartResponse{Entries: make([]*internalpb.InboxEntry, 0, len(r.Streams))}, int(max(r.RecordBytes, r.AnnotationBytes))
	answers, s, stateBytes := make([]inboxAnswer, len(r.Streams)), streamKeys{}, 0
	for i, name := range r.Streams {
		s.prefix, e.expectItems = keys.AppendStreamPrefix(s.prefix[:0], e.Tenant, name), len(r.Streams)-i
		entry, err := e.inboxEntry(&answers[i], s, r)
		if err != nil {
			return nil, err
		}
		if bytesLeft -= previewBytes(entry.Conversation); bytesLeft < 0 && len(resp.Entries) > 0 {
			break
		}
		resp.Entries = append(resp.Entries, entry)
		if stateBytes += entry.Conversation.GetMember().GetState().SizeVT(); stateBytes >= pageStateBytes {
			break
		}
	}
	return resp, nil
}

// inboxAnswer is the memory of an InboxEntry.
type inboxAnswer struct {
	entry        internalpb.InboxEntry
	conversation vipkvpb.Conversation
	head         headAnswer
	member       vipkvpb.Member
}

// set returns the entry of a member. state is its stored state, or nil.
func (a *inboxAnswer) set(h *headRow, m *vipkvpb.Member, c cursor, state *vipkvpb.MemberState) *internalpb.InboxEntry {
	m.ReadSeq = c.seq
	showState(h, m, state, m.FirstSeq)
	entry, v := &a.entry, &a.conversation
	v.Head, v.Member, v.Unread = h.responseIn(&a.head), m, unread(h, m)
	v.Head.LastTimeMs, v.MaybeRedacted = h.lastTimeMs, maybeRedacted(h, m)
	entry.Conversation, entry.EditsUntil = v, uint64(h.editsUntil)
	entry.Changed = max(uint64(max(h.lastVersion, h.membersVersion, h.edited, c.version)), state.GetChanged())
	return entry
}

func (e *eval) inboxEntry(a *inboxAnswer, s streamKeys, r *internalpb.InboxPartRequest) (*internalpb.InboxEntry, error) {
	user, withRecord := r.User, r.RecordBytes != 0
	if err := e.checkTailInRange(s); err != nil {
		return nil, err
	}
	m, memberErr := e.findMemberIn(&a.member, s, user) // in the order of the keys, which makes the seeks cheap
	c, cursorErr := e.cursorAt(keys.AppendMemberRow(e.rowKey(s), user, keys.OfCursor))
	h, err := e.readHead(s)
	if err = cmp.Or(err, memberErr, cursorErr); err != nil || m == nil {
		return &a.entry, err
	}
	var state stateRow
	if h.lastTimeMs, err = e.lastTime(s, &h); err == nil && h.stateBytes != 0 {
		state, err = e.openState(s, &h, user)
	}
	if err != nil {
		return nil, err
	}
	entry := a.set(&h, m, c, state.value)
	if r.PreviewsSince != 0 && !ChangedSince(entry, proto.Timestamp(r.PreviewsSince)) {
		return entry, nil
	}
	if r.AnnotationBytes != 0 {
		if entry.Conversation.Annotation, err = e.streamAnnotation(s, entry.Conversation.Head); err != nil {
			return nil, err
		}
	}
	if !withRecord || h.last <= hiddenUpTo(&h, m) || memberstate.Covering(m.State.GetHidden(), h.last) != nil {
		return entry, nil
	}
	entry.Conversation.LastRecord, err = e.newestRecord(s, &h)
	return entry, err
}

// ChangedSince reports whether a sync must return an entry to the holder of the token since (I13).
func ChangedSince(entry *internalpb.InboxEntry, since proto.Timestamp) bool {
	return max(entry.Changed, entry.EditsUntil) > uint64(since)
}

// ChangedBetween reports whether an entry that was read at a timestamp ends the wait of a sync. Unlike ChangedSince, it
// passes over a lease that began before the token and has not ended, during which each wait would end at once.
func ChangedBetween(entry *internalpb.InboxEntry, since, at proto.Timestamp) bool {
	return entry.Changed > uint64(since) || uint64(since) < entry.EditsUntil && entry.EditsUntil <= uint64(at)
}
