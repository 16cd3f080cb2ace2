package backups_test

import (
	"regexp"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// With a lead of two minutes, the present time on a correct clock would select the data from before the jump.
func TestTimeWithALeadGivesNoOtherMomentSilently(t *testing.T) {
	c, to := newCluster(t, 1), "dir:"+t.TempDir()
	var err error
	c.credential, err = c.AdminCredential()
	must(t, err)
	c.fill(0, 1, 1, 8)
	c.backUp(to)
	must(t, second(c.admin.AdvanceClock(t.Context(), time.Now().Add(2*time.Minute))))
	c.fill(1, 2, 1, 8)
	c.backUp(to)
	at := time.Now().UTC().Format(time.RFC3339Nano)
	c.backUp(to)
	c.fill(2, 3, 1, 8)
	c.backUp(to)

	restore := []string{"restore", "--from", to, "--tenant", "acme", "--at"}
	out, _ := c.expect(4, "is ambiguous", append(restore, at, "--as", "refused")...)
	versions := regexp.MustCompile(`\b\d{18}\b`).FindAllString(out, -1)
	if len(versions) != 2 {
		t.Fatalf("want two versions: %s", out)
	}
	c.expect(0, ": 2 keys", append(restore, versions[0], "--as", "meant")...)
	c.expect(0, ": 1 key,", append(restore, versions[1], "--as", "shown")...)
	c.expect(0, "ahead of this machine's clock", "tenant", "digest", "acme", "--at", at)
	c.expect(0, "ahead of this machine's clock", "tenant", "clone", "acme", "--at", at, "--as", "clone")
	c.expect(0, "has a lead of", "doctor")
	made, err := c.admin.CreateCredential(t.Context(), client.Owner{Tenant: "acme"}, "")
	must(t, err)
	c.credential = made.Credential
	c.expect(0, "ahead of this machine's clock", "kv", "scan", "--at", at)
}
