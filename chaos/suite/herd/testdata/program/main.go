// Command program serves a herd.Clients on file descriptor 3, until that is closed.
package main

import (
	"net/rpc"
	"os"

	"github.com/vipkv/vipkv/chaos/suite/herd"
)

func main() {
	if err := rpc.Register(new(herd.Clients)); err != nil {
		panic(err)
	}
	rpc.ServeConn(os.NewFile(3, "test"))
}
