package start

import (
	"reflect"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func TestConfigFileAndFlags(t *testing.T) {
	cfg := DefaultNodeConfig()
	err := cli.StrictYAML([]byte(`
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
	flags := NodeConfig{Data: "/flag", Set: map[string]string{"lost-after": "1s"}}
	OverrideConfig(&cfg, &flags, func(name string) bool { return name == "data" || name == "set" })
	want := DefaultNodeConfig()
	want.Data, want.Keyfile, want.Listen = "/flag", "/k", "127.0.0.1:0"
	want.Join = []string{"127.0.0.1:1", "127.0.0.1:2"}
	want.Locality = map[string]string{"zone": "a"}
	want.Set = map[string]string{"split-bytes": "262144", "lost-after": "1s"}
	if !reflect.DeepEqual(cfg, want) {
		t.Errorf("got  %+v\nwant %+v", cfg, want)
	}
	if err := cfg.Validate(); err != nil {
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
		cfg := DefaultNodeConfig()
		if err := cli.StrictYAML([]byte(c.file), &cfg); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%q: %v", c.file, err)
		}
	}
	cfg := DefaultNodeConfig()
	if err := cli.StrictYAML(nil, &cfg); err != nil {
		t.Errorf("an empty file: %v", err)
	}
}

func TestCORSOriginsAreChecked(t *testing.T) {
	for _, c := range []struct{ api, origin, want string }{
		{"127.0.0.1:0", "https://app.example", ""},
		{"127.0.0.1:0", "app.example", "neither * nor an origin"},
		{"", "*", "the HTTP API, which is off"},
	} {
		cfg := DefaultNodeConfig()
		cfg.Data, cfg.Keyfile, cfg.ListenAPI, cfg.CORSOrigins = "d", "k", c.api, cli.StringList{c.origin}
		if err := cfg.Validate(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
