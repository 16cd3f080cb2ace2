package importer

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/unicode/norm"
)

const slackUsersMax = 250_000 // whose names are kept in memory

// slackUserLists returns the files that list the users of an export.
func slackUserLists() []string { return []string{"org_users.json", "users.json"} }

// slackLists returns the files that list the conversations of an export, with their members.
func slackLists() []string { return []string{"channels.json", "groups.json", "mpims.json", "dms.json"} }

// slackExport reads the folder of a workspace. Each conversation has a folder in it, with one file for each day.
type slackExport struct {
	r       *reader
	folder  fs.FS
	isDay   func(name string) bool
	names   map[string]string // by user
	folders digestTable       // by the name of each folder: 1 once it was read, otherwise 0
}

func (r *reader) newSlackExport(folder fs.FS) *slackExport {
	return &slackExport{r: r, folder: folder, isDay: regexp.MustCompile(`^\d{4}-\d\d-\d\d\.json(\.gz)?$`).MatchString,
		names: make(map[string]string)}
}

// read reads a whole export, whose folder has the given entries among others.
func (x *slackExport) read(top []fs.DirEntry) error {
	r := x.r
	if err := r.needTenant("a Slack export"); err != nil {
		return err
	}
	if r.conversation != "" {
		return &Error{Invalid, "this is a whole Slack export, whose conversations have names",
			"leave out --conversation, or give the folder of one conversation with --file"}
	}
	defer x.folders.close()
	if err := x.eachFolder(func(dir string) error { return x.folders.put(keyOf(dir), 0) }); err != nil {
		return err
	}
	for _, name := range slices.Concat(slackUserLists(), slackLists()) {
		take := x.takeUser
		if slices.Contains(slackLists(), name) {
			take = x.takeConversation
		}
		if !hasFile(top, name) {
			continue
		}
		if err := r.within(x.folder, name, func() error { return r.readList(take) }); err != nil {
			return err
		}
	}
	if err := x.eachFolder(x.readUnlisted); err != nil || r.storeUserNames == nil {
		return err
	}
	return r.storeUserNames(x.names)
}

// eachFolder calls f with the name of each folder at the top of the export.
func (x *slackExport) eachFolder(f func(dir string) error) error {
	return eachEntry(x.folder, ".", func(e fs.DirEntry) error {
		if !isFolder(x.folder, e) {
			return nil
		}
		return f(e.Name())
	})
}

// claim reports whether the export has a folder that was not read yet, and notes it as read.
func (x *slackExport) claim(dir string) (bool, error) {
	var read [1]uint64
	if found, err := x.folders.get(keyOf(dir), read[:]); err != nil || !found || read[0] != 0 {
		return false, err
	}
	return true, x.folders.put(keyOf(dir), 1)
}

// readUnlisted reads a folder unless a list has named it.
func (x *slackExport) readUnlisted(dir string) error {
	if unread, err := x.claim(dir); err != nil || !unread {
		return err
	}
	r := x.r
	c := r.newSlackChat(norm.NFC.String(dir), x.names)
	if err := x.readDays(c, dir); err != nil {
		return err
	}
	if r.file = c.name; c.count == 0 {
		r.warn(0, "the folder has no messages, and is left out; import each workspace of an organisation on its own")
		return nil
	}
	r.warn(0, "the export does not list the conversation; its members are those who wrote in it")
	return c.end(0)
}

// folderNames returns the names that the folder of a conversation may have. Slack's archives do not declare their names as
// UTF-8, so some programs unpack them as a code page of DOS. macOS decomposes the names of files.
func folderNames(name string) []string {
	names := []string{name}
	for _, page := range []*charmap.Charmap{charmap.CodePage437, charmap.CodePage850, charmap.CodePage866} {
		garbled, _ := page.NewDecoder().String(name) // each byte has a character
		names = append(names, garbled)
	}
	for _, name := range slices.Clone(names) {
		names = append(names, norm.NFC.String(name), norm.NFD.String(name))
	}
	return slices.Compact(names)
}

// readList reads a file that is one array of objects.
func (r *reader) readList(take func(line int, raw []byte) error) error {
	r.isList = true
	if err := r.eachObject(take); err != nil {
		return err
	}
	return r.expectEnd()
}

func (x *slackExport) takeUser(line int, raw []byte) error {
	f, err := x.r.fieldSet(line, raw)
	if err != nil || len(f.text("id")) > userBytesMax {
		return err
	}
	if len(x.names) == slackUsersMax {
		x.r.warn(line, fmt.Sprintf("the export has more than %d users; the others get no name", slackUsersMax))
		return nil
	}
	profile := f.object("profile")
	x.names[f.text("id")] = shortName(cmp.Or(f.text("real_name"), profile.text("real_name"), profile.text("display_name"), f.text("name")))
	return nil
}

// takeConversation reads the conversation that an object of a list describes. Direct messages have only an id.
func (x *slackExport) takeConversation(line int, raw []byte) error {
	f, err := x.r.fieldSet(line, raw)
	if err != nil {
		return err
	}
	name := norm.NFC.String(cmp.Or(f.text("name"), f.text("id")))
	if name == "" {
		return x.r.malformed(line, `the conversation has neither "name" nor "id"`)
	}
	c := x.r.newSlackChat(name, x.names)
	members, listed := f.texts("members")
	if raw := f["members"].raw; !listed && raw != nil && string(raw) != "null" {
		return x.r.malformed(line, `field "members" must be a list of ids`)
	}
	public := x.r.file == "channels.json" && string(f["is_private"].raw) != "true"
	c.origin, c.readOnly = slackOrigin(f, public), string(f["is_archived"].raw) == "true"
	c.namedAfterUsers = x.r.file == "dms.json" || x.r.file == "mpims.json" || strings.HasPrefix(name, "mpdm-")
	// An archived channel may have lost its list. Those who wrote in a private one may have been removed on purpose.
	c.listed = listed && (len(members) > 0 || !c.readOnly || !public)
	c.left.all = listed && (len(members) > 0 || !c.readOnly)
	for _, user := range members {
		c.join(line, user, x.names[user])
	}
	for _, dir := range append(folderNames(f.text("name")), f.text("id")) {
		unread, err := x.claim(dir)
		if err == nil && unread {
			err = x.readDays(c, dir)
		}
		if err != nil {
			return err
		} else if unread {
			break
		}
	}
	return c.end(line)
}

// slackOrigin returns the origin of a listed conversation. One that is named after its id needs no entry in the catalogue.
func slackOrigin(f fieldSet, public bool) origin {
	id := f.text("id")
	if id == "" || f.text("name") == "" {
		return origin{idInName: id != ""}
	}
	o := origin{id: "slack/" + id, suffix: id, chatEntry: chatEntry{Name: norm.NFC.String(f.text("name")), Private: !public,
		Topic: f.object("topic").text("value"), Purpose: f.object("purpose").text("value")}}
	if seconds, err := strconv.ParseUint(f.text("created"), 10, 32); err == nil && seconds > 0 {
		o.created = time.Unix(int64(seconds), 0)
	}
	return o
}

// readDays passes the files of a conversation's folder to c.
func (x *slackExport) readDays(c *slackChat, dir string) error {
	var days []string
	err := eachEntry(x.folder, dir, func(e fs.DirEntry) error {
		switch name := path.Join(dir, e.Name()); {
		case x.isDay(e.Name()):
			days = append(days, name)
		case e.Name() == "canvas_in_the_conversation.json": // it has no messages
		case path.Ext(name) == ".json":
			x.r.warnings.add(name, 0, "the file is not named after a day, and is left out")
		}
		return nil
	})
	if err != nil {
		return err
	}
	slices.Sort(days)
	for _, name := range days {
		if err := x.r.within(x.folder, name, func() error { return x.r.readJSON(c.take) }); err != nil {
			return err
		}
	}
	return nil
}

// readConversation reads the folder of a single conversation.
func (x *slackExport) readConversation(name string) error {
	if err := x.r.needTenant("a conversation of a Slack export"); err != nil {
		return err
	}
	c := x.r.newSlackChat(cmp.Or(x.r.conversation, norm.NFC.String(name)), nil)
	if err := x.readDays(c, "."); err != nil {
		return err
	}
	x.r.file = name
	return c.end(0)
}
