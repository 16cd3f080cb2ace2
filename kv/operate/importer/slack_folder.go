package importer

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"

	"golang.org/x/text/unicode/norm"
)

const slackUsersMax = 250_000 // whose names are kept in memory

// slackLists returns the files that list the conversations of an export, with their members.
func slackLists() []string { return []string{"channels.json", "groups.json", "mpims.json", "dms.json"} }

// slackExport reads the folder of a workspace. Each conversation has a folder in it, with one file for each day.
type slackExport struct {
	r       *reader
	folder  fs.FS
	isDay   func(name string) bool
	names   map[string]string // by user
	unknown map[string]string // the folders that no list has named yet, by their names in NFC
}

func (r *reader) newSlackExport(folder fs.FS) *slackExport {
	return &slackExport{r: r, folder: folder, isDay: regexp.MustCompile(`^\d{4}-\d\d-\d\d\.json(\.gz)?$`).MatchString,
		names: make(map[string]string), unknown: make(map[string]string)}
}

// read reads a whole export, whose folder has the given entries.
func (x *slackExport) read(top []fs.DirEntry) error {
	r := x.r
	if err := r.needTenant("a Slack export"); err != nil {
		return err
	}
	if r.conversation != "" {
		return &Error{Invalid, "this is a whole Slack export, whose conversations have names",
			"leave out --conversation, or give the folder of one conversation with --file"}
	}
	for _, e := range top {
		if isFolder(x.folder, e) {
			x.unknown[norm.NFC.String(e.Name())] = e.Name() // macOS decomposes the names of files
		}
	}
	for _, name := range append([]string{"org_users.json", "users.json"}, slackLists()...) {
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
	for _, name := range slices.Sorted(maps.Keys(x.unknown)) {
		c := r.newSlackChat(name, x.names)
		if err := x.readDays(c, x.unknown[name]); err != nil {
			return err
		}
		if r.file = name; c.count == 0 {
			r.warn(0, "the folder has no messages, and is left out; import each workspace of an organisation on its own")
			continue
		}
		r.warn(0, "the export does not list the conversation; its members are those who wrote in it")
		if err := c.end(0); err != nil {
			return err
		}
	}
	return nil
}

// readList reads a file that is one array of objects.
func (r *reader) readList(take func(line int, raw []byte) error) error {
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
	c.listed, c.readOnly = listed, string(f["is_archived"].raw) == "true"
	for _, user := range members {
		c.join(line, user, x.names[user])
	}
	for _, key := range []string{name, f.text("id")} {
		if dir, ok := x.unknown[key]; ok {
			delete(x.unknown, key)
			if err := x.readDays(c, dir); err != nil {
				return err
			}
			break
		}
	}
	return c.end(line)
}

// readDays passes the files of a conversation's folder to c.
func (x *slackExport) readDays(c *slackChat, dir string) error {
	days, err := fs.ReadDir(x.folder, dir)
	if err != nil {
		return err
	}
	for _, day := range days {
		switch name := path.Join(dir, day.Name()); {
		case x.isDay(day.Name()):
			if err := x.r.within(x.folder, name, func() error { return x.r.readJSON(c.take) }); err != nil {
				return err
			}
		case path.Ext(name) == ".json" && !isHidden(day):
			x.r.warnings.add(name, 0, "the file is not named after a day, and is left out")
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
