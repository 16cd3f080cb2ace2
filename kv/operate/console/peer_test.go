package console

import (
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"testing"
)

func TestOnlyItsOwnUserRedeemsTheTicket(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux")
	}
	for uid, want := range map[int]int{os.Getuid(): http.StatusOK, os.Getuid() + 1: http.StatusForbidden} {
		c := &Console{secret: "secret", ticket: "ticket", uid: uid}
		server := httptest.NewServer(http.HandlerFunc(c.serve))
		t.Cleanup(server.Close)
		resp, err := server.Client().Get(server.URL + "/ticket/")
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != want || c.ticketUsed.Load() != (want == http.StatusOK) {
			t.Errorf("the console of user %d: %s; the ticket is used: %v", uid, resp.Status, c.ticketUsed.Load())
		}
	}
}

func FuzzAnotherUsersSocketIsNeverOurs(f *testing.F) {
	row := func(address, uid, inode string) string {
		return "0: " + address + ":B7FC 0100007F:1D38 01 00000000:00000000 00:00000000 00000000 " + uid + " 0 " + inode + " 1\n"
	}
	ours, closed := row("0100007F", "1000", "7"), row("0100007F", "0", "0")
	if !ownsSocket(closed+ours, 1000, 0xB7FC, 7480) || ownsSocket(closed, 0, 0xB7FC, 7480) || ownsSocket(ours, 1000, 7480, 0xB7FC) {
		f.Error("a closed socket counts, or the direction does not")
	}
	f.Add(ours)
	f.Add("sl local_address\n")
	f.Fuzz(func(t *testing.T, table string) {
		if table = strings.Join([]string{table, row("0200007F", "1001", "8"), table}, "\n"); ownsSocket(table, 1000, 0xB7FC, 7480) {
			t.Error(table)
		}
	})
}
