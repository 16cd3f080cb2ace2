package cli

import "testing"

func TestMessagesKeepTheirJoiners(t *testing.T) {
	const text = "👩\u200d🚀 می\u200cروم"
	for body, want := range map[string]string{text: text, text + "\x1b": `"` + text + `\x1b"`, "ad\u200dmin": `"ad\u200dmin"`} {
		if cell, value := QuoteValue([]byte(body)), FormatValue([]byte(body)); cell != want || value != want {
			t.Errorf("%q is shown as %s and %s", body, cell, value)
		}
	}
}
