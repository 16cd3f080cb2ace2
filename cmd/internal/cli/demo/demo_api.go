package demo

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto/input"
)

// apiAddresses returns the address of each node's HTTP API. It chooses and saves those that are missing. They are not in
// demo.json, because an older vipkv must still be able to read that file.
func (d Dir) apiAddresses(p demoPlan) (addrs []string, err error) {
	file := filepath.Join(string(d), "api.json")
	b, err := input.ReadSmall(file)
	if err == nil {
		err = input.DecodeJSON(b, &addrs)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read the demo's addresses %s: %w", file, err)
	}
	if len(addrs) >= len(p.Nodes) {
		return addrs[:len(p.Nodes)], nil
	}
	for len(addrs) < len(p.Nodes) {
		free, err := freeAddresses(1)
		if err != nil {
			return nil, err
		}
		planned := func(n demoNode) bool { return slices.Contains([]string{n.Listen, n.ListenPeer, n.ListenHTTP}, free[0]) }
		if !slices.Contains(addrs, free[0]) && !slices.ContainsFunc(p.Nodes, planned) {
			addrs = append(addrs, free[0])
		}
	}
	return addrs, cli.WriteJSONFile(file, addrs)
}

// addAPI records the URLs of the HTTP API in r.
func (d *demo) addAPI(r *Ready) error {
	addrs, err := d.dir.apiAddresses(d.plan)
	if err != nil {
		return err
	}
	scheme := "https://"
	if d.plaintext {
		scheme = "http://"
	}
	for i, addr := range addrs {
		r.APIs = append(r.APIs, scheme+addr)
		if r.API == "" && !d.plan.Nodes[i].Stopped {
			r.API = scheme + addr
		}
	}
	return nil
}
