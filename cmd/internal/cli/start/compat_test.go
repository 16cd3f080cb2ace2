package start

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/vipkv/vipkv/kv/node"
)

// releaseConfig has every key and every setting of the release.
const releaseConfig = `
data: node
keyfile: keyfile
identity: node.identity
listen: 127.0.0.1:7400
listen-peer: 127.0.0.1:7401
listen-http: 127.0.0.1:7402
advertise: localhost:7400
advertise-peer: localhost:7401
advertise-http: localhost:7402
join: [localhost:7411, localhost:7421]
join-token: "@token"
locality: {zone: a, rack: "3"}
names: [kv.example.net]
plaintext: true
admin-credential-out: admin.credential
log-level: warn
set:
  cache-bytes: 268435456
  disk-reserve-bytes: 1073741824
  heartbeat-interval: 250ms
  history: 1h
  lost-after: 5m
  requests-max: 1024
  split-bytes: 67108864
  tick-interval: 50ms
`

func TestTheConfigurationOfTheReleaseIsValid(t *testing.T) {
	cfg := DefaultNodeConfig()
	if err := ReadConfig(writeFile(t, "vipkv.yaml", releaseConfig), &cfg); err != nil {
		t.Fatal(err)
	}
	if err := cfg.Validate(); err != nil || len(cfg.Set) != 8 {
		t.Errorf("%v, %d settings", err, len(cfg.Set))
	}
	for name, value := range cfg.Set {
		tunables := node.DefaultTunables()
		if err := tunables.Set(name, value); err != nil || tunables == node.DefaultTunables() {
			t.Errorf("%s=%s has no effect: %v", name, value, err)
		}
	}
}

func writeFile(t *testing.T, name, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
