package console

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"

	"github.com/vipkv/vipkv/proto/input"
)

// socketTableBytesMax is enough for about 200,000 sockets.
const socketTableBytesMax = 32 << 20

// comesFrom reports whether a request on loopback was sent by a process of a user. It is true if the system has no table
// of sockets, as all but Linux.
func comesFrom(uid int, r *http.Request) bool {
	local, isTCP := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	v4, err := input.ReadAtMost("/proc/net/tcp", socketTableBytesMax)
	if errors.Is(err, fs.ErrNotExist) || !isTCP {
		return true
	}
	v6, _ := input.ReadAtMost("/proc/net/tcp6", socketTableBytesMax) // a socket in a table that cannot be read is not the user's
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && ownsSocket(string(v4)+string(v6), uid, int(peer.Port()), local.Port)
}

// ownsSocket reports whether a table has an open socket from one port to another, and all such sockets belong to a user.
func ownsSocket(table string, uid, fromPort, toPort int) (owns bool) {
	const local, remote, owner, inode = 1, 2, 7, 9 // the columns
	from, to := fmt.Sprintf(":%04X", fromPort), fmt.Sprintf(":%04X", toPort)
	for line := range strings.Lines(table) {
		row := strings.Fields(line)
		if len(row) <= inode || row[inode] == "0" || !strings.HasSuffix(row[local], from) || !strings.HasSuffix(row[remote], to) {
			continue
		}
		if owns = row[owner] == strconv.Itoa(uid); !owns {
			break
		}
	}
	return owns
}
