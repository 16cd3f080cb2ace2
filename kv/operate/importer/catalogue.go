package importer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/vipkv/vipkv/kv/client"
)

// This file decides which conversation a chat of an export goes to (I6). The catalogue, which remembers these decisions, is
// made of ordinary keys of the tenant. So backups, clones and exports carry it, and applications can read it.

// The prefixes of the catalogue's keys.
const (
	chatPrefix         = "vipkv-import/chat/"         // by the chat's id: a chatEntry
	conversationPrefix = "vipkv-import/conversation/" // by the conversation's name: the chat's id
	userPrefix         = "vipkv-import/user/"         // by the user's id: the name
	unfinishedPrefix   = "vipkv-import/unfinished/"   // by the conversation's name; see annotate.go
	statePrefix        = "vipkv-import/state/"        // by the conversation's name; see state.go
	reachPrefix        = "vipkv-import/stream/"       // by the stream's name; see reach.go
)

// chatEntry describes an imported chat, as its latest import had it.
type chatEntry struct {
	Conversation string `json:"conversation"`
	Name         string `json:"name"`
	Private      bool   `json:"private"`
	Topic        string `json:"topic,omitempty"`
	Purpose      string `json:"purpose,omitempty"`
}

// origin is what an export says about the identity of a chat.
type origin struct {
	chatEntry
	id      string    // unique among all sources, such as slack/C01; empty: unknown
	suffix  string    // follows the name if another chat has taken that; may be empty
	created time.Time // zero: unknown
	// idInName is true if no other chat can have the name of this one's conversation.
	idInName bool

	// personal is true for a chat that has the same name and id in each account, such as that with one contact.
	personal bool
	owner    string // of that account; empty: unknown
	mirror   string // the id that the chat has in the contact's own export
}

// filing is one attempt to find the conversation of a chat.
type filing struct {
	*importer
	chat     *chat
	first    message
	cl       *client.Client          // nil in a dry run that cannot read the tenant, and if the tenant waits for the loader
	tx       *client.Tx              // nil if cl is, or if its role cannot read the catalogue
	put      func(key, value []byte) // enters a key; nil: nothing is entered
	warnings []string
}

// file returns the conversation of a chat, and enters it into the catalogue. It precedes the append of the first message.
func (im *importer) file(ctx context.Context, c *chat, first message) (name string, err error) {
	t, err := im.routeOf(ctx, &first)
	if err != nil {
		return "", err
	} else if t.way != wayLoad {
		name, err = im.fileInTenant(ctx, c, first)
	} else {
		name, err = im.fileStaged(ctx, t, c, first)
		err = im.afterStaging(t, err)
	}
	if err != nil {
		return "", err
	}
	return name, im.filed.put(keyOf(name), xxhash.Sum64String(c.origin.id))
}

func (im *importer) fileInTenant(ctx context.Context, c *chat, first message) (name string, err error) {
	if err := im.checkCluster(ctx, &first); err != nil {
		return "", err
	}
	t, err := im.tenant(ctx, first.tenant, first.timeMs != 0)
	if err != nil {
		return "", fmt.Errorf("%s: %w", first.place(), err)
	}
	var f filing
	readOnly := im.DryRun
	attempt := func(tx *client.Tx) (err error) {
		f = filing{importer: im, chat: c, first: first, cl: t.cl, tx: tx}
		if !readOnly {
			f.put = func(key, value []byte) { tx.Put(key, value) }
		}
		name, err = f.decide(ctx)
		return err
	}
	if t.cl == nil {
		err = attempt(nil)
	} else if _, err = t.cl.Txn(ctx, attempt); isDenied(err) {
		readOnly = true
		if _, err = t.cl.Txn(ctx, attempt); isDenied(err) {
			err = attempt(nil)
		}
		f.warn("the saved credential may not write the keys under vipkv-import/, so later imports will not know the chat by its id")
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", first.where(), err)
	}
	for _, text := range f.warnings {
		im.shared.warn(first, text)
	}
	return name, nil
}

func (f *filing) decide(ctx context.Context) (string, error) {
	o, name := f.chat.origin, f.chat.name
	if f.Conversation != "" {
		return name, f.useGivenName(ctx)
	}
	known, err := f.entryOf(ctx, o.id)
	if err != nil {
		return "", err
	}
	if f.chat.former = known; known.Conversation != "" {
		if known.Name != o.Name {
			f.warn("the chat was renamed; it continues the conversation that has its former name")
		}
		return known.Conversation, f.enter(known.Conversation, known)
	}
	if mirror, err := f.entryOf(ctx, o.mirror); err != nil {
		return "", err
	} else if mirror.Conversation != "" {
		f.warn("the chat was imported before from the other user's export, which numbers the messages differently; both users now have it twice")
	}
	found, err := f.match(ctx, name)
	if err == nil && found == otherChat {
		f.warn("another chat has the conversation of this name; this one gets its id after the name")
		name = fmt.Sprintf("%s (%s)", name, cmp.Or(o.suffix, "from message "+f.first.clientID))
		found, err = f.match(ctx, name)
	}
	switch {
	case err != nil:
		return "", err
	case found == otherChat || len(name) > conversationBytesMax:
		return "", &Error{Mismatch, fmt.Sprintf("it belongs to another chat, and the name %.200q cannot be used either", name),
			"import the chat on its own with --conversation, or into another tenant"}
	case found == likelySame && !f.Continue: // the comparison by position may still refuse it
		return name, nil
	}
	return name, f.enter(name, known)
}

// useGivenName keeps other chats out of a new conversation that the user has named. The user may join chats on purpose.
func (f *filing) useGivenName(ctx context.Context) error {
	id, key := f.chat.origin.id, conversationPrefix+f.chat.name
	holder, err := f.get(ctx, key)
	switch {
	case err != nil || id == "" || holder == id:
		return err
	case holder != "":
		f.warn("the conversation of --conversation was imported from another chat; the members of each can read both")
		return nil
	}
	var head client.Head
	if f.cl != nil {
		head, err = f.cl.Head(ctx, f.chat.name)
	}
	if err == nil && !head.Exists && f.put != nil {
		f.put([]byte(key), []byte(id))
	}
	return err
}

// match says whether the conversation of a name is that of the chat.
func (f *filing) match(ctx context.Context, name string) (verdict, error) {
	id := f.chat.origin.id
	var inThisRun [1]uint64
	if found, err := f.filed.get(keyOf(name), inThisRun[:]); err != nil || found && inThisRun[0] != xxhash.Sum64String(id) {
		return otherChat, err
	}
	switch holder, err := f.get(ctx, conversationPrefix+name); {
	case err != nil:
		return otherChat, err
	case holder == "" && id == "" && !f.chat.origin.personal: // both are known only by their name
		return sameChat, nil
	case holder == "" || id == "":
		return f.matchByContent(ctx, name)
	case holder == id:
		return sameChat, nil
	}
	return otherChat, nil
}

// enter writes the chat's keys, unless they would stay as they were.
func (f *filing) enter(conversation string, was chatEntry) error {
	o := f.chat.origin
	if o.Conversation = conversation; f.put == nil || o.id == "" || o.chatEntry == was {
		return nil
	}
	value, err := json.Marshal(o.chatEntry)
	f.put([]byte(chatPrefix+o.id), value)
	f.put([]byte(conversationPrefix+conversation), []byte(o.id))
	return err
}

// entryOf returns the entry of a chat, or an empty one.
func (f *filing) entryOf(ctx context.Context, id string) (e chatEntry, err error) {
	if id == "" {
		return e, nil
	}
	value, err := f.get(ctx, chatPrefix+id)
	if err == nil && value != "" && (json.Unmarshal([]byte(value), &e) != nil || e.Conversation == "") {
		err = &Error{Mismatch, fmt.Sprintf("the key %q was not written by an import", chatPrefix+id), "delete the key, and import again"}
	}
	return e, err
}

// get returns the value of a key, or "".
func (f *filing) get(ctx context.Context, key string) (string, error) {
	if f.tx == nil {
		return "", nil
	}
	item, err := f.tx.Get(ctx, []byte(key))
	if errors.Is(err, client.ErrNotFound) {
		err = nil
	}
	return string(item.Value), err
}

func (f *filing) warn(text string) { f.warnings = append(f.warnings, text) }

// storeUserNames writes the names of an export's users to the catalogue.
func (im *importer) storeUserNames(ctx context.Context, names map[string]string) error {
	const perCommit = 1000
	route, err := im.routeOf(ctx, &message{tenant: im.Tenant, mayChange: true})
	if err != nil {
		return err
	} else if route.way == wayLoad && len(names) > 0 {
		for user, name := range names {
			if err := im.stage.addKey(route, []byte(userPrefix+user), []byte(name)); err != nil {
				return im.afterStaging(route, err)
			}
		}
		return nil
	} else if route.way == wayLoad && route.bytes > 0 {
		return nil
	}
	t, err := im.tenant(ctx, im.Tenant, false)
	if err != nil {
		return err
	}
	for users := range slices.Chunk(slices.Sorted(maps.Keys(names)), perCommit) {
		var puts []client.Mutation
		for _, user := range users {
			puts = append(puts, client.Mutation{Key: []byte(userPrefix + user), Value: []byte(names[user])})
		}
		if _, err := t.cl.Commit(ctx, client.Transaction{Mutations: puts}); err != nil {
			return fmt.Errorf("store the names of the users: %w", err)
		}
	}
	return nil
}
