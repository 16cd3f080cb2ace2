package main

import (
	"reflect"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
)

// Each key of the configuration file has a flag of the same name, and each flag has a key, except --init.
func TestConfigKeysAreFlags(t *testing.T) {
	keys := make(map[string]bool)
	typ := reflect.TypeFor[start.NodeConfig]()
	for i := range typ.NumField() {
		if tag := typ.Field(i).Tag.Get("yaml"); tag != "" && tag != "-" {
			keys[tag] = true
		}
	}
	root := newRoot(&cli.App{})
	c, _, err := root.Find([]string{"start"})
	if err != nil {
		t.Fatal(err)
	}
	for key := range keys {
		if c.Flags().Lookup(key) == nil && root.PersistentFlags().Lookup(key) == nil {
			t.Errorf("key %s has no flag", key)
		}
	}
	for _, flag := range []string{"data", "keyfile", "listen", "listen-peer", "listen-http", "advertise",
		"advertise-peer", "advertise-http", "names", "join", "locality", "admin-credential-out", "log-level", "set"} {
		if !keys[flag] || c.Flags().Lookup(flag) == nil {
			t.Errorf("flag %s has no key", flag)
		}
	}
}
