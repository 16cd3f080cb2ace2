package data

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func TestListingPrintsEachPageBeforeItReadsOn(t *testing.T) {
	const count = 2*cli.ListingPageItems + 5
	for _, asJSON := range []bool{false, true} {
		var out strings.Builder
		streams := func(yield func(client.NamedHead, error) bool) {
			for i := 0; yield(client.NamedHead{Name: "<s>"}, nil); i++ {
				if printed := strings.Count(out.String(), "<s>"); i%500 == 0 && i-printed > cli.ListingPageItems {
					t.Fatalf("%d of %d streams are printed", printed, i)
				}
			}
		}
		_, n, more, err := streamListing().Print(&cli.App{Out: &out, JSON: asJSON}, streams, count)
		if err != nil || n != count || !more || strings.Count(out.String(), "<s>") != count || json.Valid([]byte(out.String())) != asJSON {
			t.Errorf("JSON %t: %d streams, more %t, %v", asJSON, n, more, err)
		}
	}
}
