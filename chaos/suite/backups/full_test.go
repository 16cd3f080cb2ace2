package backups_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestFullBackupContinuesAfterAnInterruption(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a slow backup")
	}
	c, dir := newCluster(t, 1), t.TempDir()
	to := "dir:" + dir
	c.fill(0, 128, 1, 256<<10)
	cmd, out := c.command("backup", "run", "--to", to, "--rate", "256KiB")
	must(t, cmd.Start())
	defer func() { _ = cmd.Process.Kill() }() // it has usually ended
	for deadline := time.Now().Add(90 * time.Second); ; time.Sleep(time.Second) {
		if status, _ := c.expect(0, "", "backup", "status"); strings.Contains(status, " left") {
			t.Log(status)
			break
		} else if time.Now().After(deadline) {
			t.Fatalf("the status shows no time left: %s", status)
		}
	}
	c.expect(0, `"awaited":true`, "backup", "status", "--json")
	must(t, cmd.Process.Signal(os.Interrupt))
	if err := cmd.Wait(); err == nil || !strings.Contains(out.String(), "full backup of acme") {
		t.Fatalf("the interrupted command has ended with %v: %s", err, out)
	}
	c.expect(3, "an unfinished full backup", "backup", "list", "--from", to)
	c.expect(3, "is not finished", "restore", "--credential=@"+c.AdminFile, "--from", to, "--tenant", "acme", "--as", "copy")

	run, firstPiece := c.backUp(to), "00000000-"+strings.Repeat("?", 16)
	if first, err := filepath.Glob(filepath.Join(dir, "fulls", "*", firstPiece)); len(first) != 1 || run.Full != 1 || run.Rows != 128 {
		t.Errorf("the backup is %+v, and has begun with %v, %v", run, first, err)
	}
	c.expect(0, "ok", "backup", "verify", "--from", to, "--keyfile", c.Keyfile())
	c.expect(0, "128 keys", "restore", "--credential=@"+c.AdminFile, "--from", to, "--tenant", "acme", "--as", "copy")
}
