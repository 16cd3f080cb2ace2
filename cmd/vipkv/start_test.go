package main

import (
	"reflect"
	"strings"
	"testing"
)

func TestConfigFileAndFlags(t *testing.T) {
	cfg := defaultNodeConfig()
	err := strictYAML([]byte(`
data: /d
keyfile: /k
listen: 127.0.0.1:0
join: [127.0.0.1:1, 127.0.0.1:2]
locality: {zone: a}
set: {split-bytes: "262144", lost-after: 5s}
`), &cfg)
	if err != nil {
		t.Fatal(err)
	}
	flags := nodeConfig{Data: "/flag", Set: map[string]string{"lost-after": "1s"}}
	overrideConfig(&cfg, &flags, func(name string) bool { return name == "data" || name == "set" })
	want := defaultNodeConfig()
	want.Data, want.Keyfile, want.Listen = "/flag", "/k", "127.0.0.1:0"
	want.Join = []string{"127.0.0.1:1", "127.0.0.1:2"}
	want.Locality = map[string]string{"zone": "a"}
	want.Set = map[string]string{"split-bytes": "262144", "lost-after": "1s"}
	if !reflect.DeepEqual(cfg, want) {
		t.Errorf("got  %+v\nwant %+v", cfg, want)
	}
	if err := cfg.validate(); err != nil {
		t.Error(err)
	}
}

func TestConfigFileIsStrict(t *testing.T) {
	for _, c := range []struct{ file, says string }{
		{"data: /d\ncolour: blue\n", "line 2: field colour not found"},
		{"data: [1]\n", "line 1"},
		{"```yaml\ndata: d\n```\n", "line 1: ``` is a fence"},
		{"data: @d\n", "line 1: found character"},
		{"data: a: b\n", "line 1: mapping values"},
		{"data: a\ndata: b\n", "already defined"},
		{"data: a\n---\ndata: b\n", "more than one YAML document"},
	} {
		cfg := defaultNodeConfig()
		if err := strictYAML([]byte(c.file), &cfg); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%q: %v", c.file, err)
		}
	}
	cfg := defaultNodeConfig()
	if err := strictYAML(nil, &cfg); err != nil {
		t.Errorf("an empty file: %v", err)
	}
}

// Each key of the configuration file has a flag of the same name, and each flag has a key, except --init.
func TestConfigKeysAreFlags(t *testing.T) {
	keys := make(map[string]bool)
	typ := reflect.TypeFor[nodeConfig]()
	for i := range typ.NumField() {
		if tag := typ.Field(i).Tag.Get("yaml"); tag != "" && tag != "-" {
			keys[tag] = true
		}
	}
	root := newRoot(&app{})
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

func TestCORSOriginsAreChecked(t *testing.T) {
	for _, c := range []struct{ api, origin, want string }{
		{"127.0.0.1:0", "https://app.example", ""},
		{"127.0.0.1:0", "app.example", "neither * nor an origin"},
		{"", "*", "the HTTP API, which is off"},
	} {
		cfg := defaultNodeConfig()
		cfg.Data, cfg.Keyfile, cfg.ListenAPI, cfg.CORSOrigins = "d", "k", c.api, stringList{c.origin}
		if err := cfg.validate(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
