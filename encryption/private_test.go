package encryption

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestWhoMayHaveAccessToASecret(t *testing.T) {
	const user, group, stranger = 1000, 2000, 3000
	for _, c := range []struct {
		file    unix.Stat_t
		refusal string
	}{
		{unix.Stat_t{Mode: 0o600, Uid: user, Gid: stranger}, ""},
		{unix.Stat_t{Mode: 0o440, Uid: 0, Gid: group}, ""},
		{unix.Stat_t{Mode: 0o660, Uid: user, Gid: group}, ""},
		{unix.Stat_t{Mode: 0o640, Uid: user, Gid: stranger}, "chmod 600 f"},
		{unix.Stat_t{Mode: 0o620, Uid: user, Gid: stranger}, "not in that group"},
		{unix.Stat_t{Mode: 0o444, Uid: 0, Gid: group}, "all users have access"},
		{unix.Stat_t{Mode: 0o440, Uid: stranger, Gid: group}, "belongs to user 3000"},
	} {
		err := checkAccess("f", &c.file, user, []int{user, group})
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("mode %o of %d:%d: %v, want %q", c.file.Mode, c.file.Uid, c.file.Gid, err, c.refusal)
		}
	}
}

// Kubernetes shows a secret as a symbolic link, and gives the pod's group access to it.
func TestKeyfileBehindALinkWithGroupAccess(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file, link := filepath.Join(t.TempDir(), "keyfile"), filepath.Join(t.TempDir(), "link")
	must(CreateKeyfile(file))
	must(os.Chown(file, -1, os.Getegid()))
	must(os.Chmod(file, 0o440))
	must(os.Symlink(file, link))
	_, err := LoadKeyfile(link)
	must(err)

	_, err = AddRootKey(link)
	must(err)
	k, err := LoadKeyfile(file)
	must(err)
	info, err := os.Stat(file)
	must(err)
	if len(k.RootKeys()) != 2 || info.Mode() != 0o440 {
		t.Errorf("after an edit through the link, the file has %d keys and mode %v", len(k.RootKeys()), info.Mode())
	}

	must(os.Chmod(file, 0o444))
	if _, err := LoadKeyfile(link); err == nil {
		t.Error("a link to a file that all may read is accepted")
	}
}
