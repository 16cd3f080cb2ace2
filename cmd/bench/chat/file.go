package chat

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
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
