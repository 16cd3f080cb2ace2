package chat

import (
	"archive/zip"
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"time"
)

// WriteForImport writes the history in the order of time, as the input of `vipkv import` for one tenant.
func (d *Data) WriteForImport(w io.Writer, tenant string) error {
	out := bufio.NewWriter(w)
	lines := json.NewEncoder(out)
	for c, number := range d.inOrderOfTime() {
		id := c.firstID + number - 1
		err := lines.Encode(map[string]any{"tenant": tenant, "conversation": fmt.Sprint("room/", c.ID), "client_id": fmt.Sprint(id),
			"from": fmt.Sprint("user-", c.Members[number%members].ID), "ts": 1_700_000_000 + number, "text": string(d.text(id))})
		if err != nil {
			return err
		}
	}
	return out.Flush()
}

// WriteSlackExport writes the history as the ZIP archive of a Slack workspace. A channel has 50 messages a day. Each has the fields
// that Slack gives to a typed message, and every tenth has a reaction.
func (d *Data) WriteSlackExport(w io.Writer) (err error) {
	const perDay, day, began = 50, 24 * 60 * 60, 1_500_000_000
	archive := zip.NewWriter(w)
	write := func(name string, list []object) {
		var f io.Writer
		if err == nil {
			f, err = archive.Create(name)
		}
		if err == nil {
			indented := json.NewEncoder(f)
			indented.SetIndent("", "    ")
			err = indented.Encode(list)
		}
	}
	var users, channels []object
	listed := map[string]bool{}
	for _, c := range d.Conversations {
		var ids []string
		for _, u := range c.Members {
			id := fmt.Sprintf("U%08d", u.ID)
			if ids = append(ids, id); !listed[id] {
				users, listed[id] = append(users, object{"id": id, "name": id, "real_name": "User " + id}), true
			}
		}
		name := fmt.Sprint("room-", c.ID)
		channels = append(channels, object{"id": fmt.Sprintf("C%08d", c.ID), "name": name, "members": ids, "topic": object{"value": "Plans"}})
		for first := uint64(0); first < c.History; first += perDay {
			var messages []object
			start := began + int64(first/perDay)*day
			for n := first; n < min(first+perDay, c.History); n++ {
				m := slackMessage(ids[n%members], string(d.text(c.firstID+n)), start+int64(n-first), c.firstID+n)
				if n%10 == 9 {
					m["reactions"] = []object{{"name": "+1", "users": []string{ids[(n+1)%members]}, "count": 1}}
				}
				messages = append(messages, m)
			}
			write(name+"/"+time.Unix(start, 0).UTC().Format(time.DateOnly)+".json", messages)
		}
	}
	write("users.json", users)
	if write("channels.json", channels); err != nil {
		return err
	}
	return archive.Close()
}

type object = map[string]any

func slackMessage(user, text string, second int64, id uint64) object {
	section := object{"type": "rich_text_section", "elements": []object{{"type": "text", "text": text}}}
	return object{"type": "message", "user": user, "text": text, "ts": fmt.Sprintf("%d.000100", second),
		"client_msg_id": fmt.Sprintf("%08x-0000-4000-8000-%012x", uint32(id*2654435761), id), "team": "T01", "user_team": "T01", "source_team": "T01",
		"user_profile": object{"real_name": "User " + user, "display_name": user, "name": user, "team": "T01", "is_restricted": false},
		"blocks":       []object{{"type": "rich_text", "block_id": fmt.Sprintf("%05x", id%(1<<20)), "elements": []object{section}}}}
}
