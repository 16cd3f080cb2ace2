package bubbletest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// ExpectBadges compares the order, counts and previews of Ada's inbox, which it reads in pages of one conversation.
func ExpectBadges(t *testing.T, cl *client.Client, want ...string) {
	t.Helper()
	var got []string
	for o := (&client.InboxOptions{Badges: true, Limit: 1}); o != nil; {
		page, err := cl.InboxPage(t.Context(), "ada", *o)
		must(t, err)
		for _, v := range page.Conversations {
			text := fmt.Sprint(v.Stream, " ", v.Badge.Count)
			if v.Badge.Preview != nil {
				text += " " + string(v.Badge.Preview.Body)
			}
			got = append(got, text)
		}
		o = page.Next
	}
	if !slices.Equal(got, want) {
		t.Errorf("the inbox shows %q, want %q", got, want)
	}
}
