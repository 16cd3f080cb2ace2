package virtual_test

import (
	"bytes"
	"regexp"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/export"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// importWithoutSenders makes the tenant copy from an export of acme as release 0.3.0 writes it: without members and senders.
func (r rooms) importWithoutSenders() {
	r.t.Helper()
	var file bytes.Buffer
	_, err := export.Tenant(r.t.Context(), r.acme, &file)
	must(r.t, err)
	older := regexp.MustCompile(`\{"type":"member".*\n|,"members":\d+|,"sender":"\w+"`).ReplaceAll(file.Bytes(), nil)
	reader, err := export.NewReader(bytes.NewReader(older))
	must(r.t, err)
	_, _, err = reader.Import(r.t.Context(), r.admin, "copy", "")
	must(r.t, err)
}

// In such an import, a recalled message has neither text nor sender, like one whose sender was erased.
func TestImportWithoutSendersErasesNobody(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		const recalled = "ada bob | :made ada: bob:hello"
		moment := r.backUp()
		_, err := r.acme.Recall(t.Context(), "kept", "ada", 2)
		must(t, err)
		r.importWithoutSenders()
		_, err = r.acme.Recall(t.Context(), "deleted", "bob", 3)
		must(t, err)
		r.replaceByCopy(&vipkvpb.ReplaceTenantRequest{})
		for rec, err := range r.open("acme").Records(t.Context(), "deleted", client.ReadOptions{After: 2}) {
			if must(t, err); len(rec.Body) > 0 {
				t.Errorf("the replacement has not repeated a recall: %+v", rec)
			}
		}

		r.backUp()
		must(t, r.restore(moment, "restored"))
		r.expect("restored", recalled, "kept")
		r.expect("restored", "ada bob | :made ada:hello bob:", "deleted")

		_, err = r.admin.ResumeTenant(t.Context(), "copy")
		must(t, err)
		r.replaceByCopy(&vipkvpb.ReplaceTenantRequest{})
		r.expect("acme", recalled, "kept")
		r.expect("acme", "ada bob | :made ada:hello bob:", "deleted")
	})
}
