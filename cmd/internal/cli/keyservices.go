package cli

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/vault"
	"github.com/vipkv/vipkv/proto/input"
)

const KeyServicesUsage = "YAML file that describes the Vaults that hold tenants' keys (see docs/secure/vault.md)"

// keyServiceEntry is one service in the file of --key-services, which maps names to entries. See vault.Config.
type keyServiceEntry struct {
	Address    string `yaml:"address"`
	TokenFile  string `yaml:"token-file"`
	CAFile     string `yaml:"ca-file"`
	Mount      string `yaml:"mount"`
	Namespace  string `yaml:"namespace"`
	CheckEvery string `yaml:"check-every"`
	Grace      string `yaml:"grace"`
}

// ReadKeyServices reads and checks the file of --key-services. An empty path means that there is none.
func ReadKeyServices(path string) ([]vault.Config, error) {
	if path == "" {
		return nil, nil
	}
	b, err := input.ReadSmall(path)
	if err != nil {
		return nil, fmt.Errorf("read the key services: %w", err)
	}
	const hint = "under each service's name, give address and token-file; see docs/secure/vault.md"
	var entries map[string]keyServiceEntry
	if err := StrictYAML(b, &entries); err != nil {
		return nil, Usagef(hint, "key services %s: %w", path, err)
	}
	if len(entries) == 0 {
		return nil, Usagef(hint, "key services %s: the file names no service", path)
	}
	if err := unsetVaultVariables(); err != nil {
		return nil, err
	}
	var configs []vault.Config
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		cfg, err := entries[name].config(name, filepath.Dir(path))
		if err == nil {
			_, err = vault.Open(cfg)
		}
		if err != nil {
			return nil, Usagef(hint, "%s: %w", path, err)
		}
		configs = append(configs, cfg)
	}
	return configs, nil
}

// unsetVaultVariables removes VAULT_* from the environment. The file of --key-services has all settings, but Vault's
// library reads these variables anyway, and fails if one names a missing file or has a bad value.
func unsetVaultVariables() error {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "VAULT_") {
			if err := os.Unsetenv(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// config converts an entry. Relative paths start at dir.
func (e keyServiceEntry) config(name, dir string) (cfg vault.Config, err error) {
	cfg = vault.Config{Name: name, Address: e.Address, TokenFile: e.TokenFile, CAFile: e.CAFile,
		Mount: e.Mount, Namespace: e.Namespace}
	for _, path := range []*string{&cfg.TokenFile, &cfg.CAFile} {
		if *path, err = ExpandPath(*path); err != nil {
			return cfg, fmt.Errorf("key service %q: %w", name, err)
		}
		if *path != "" && !filepath.IsAbs(*path) {
			*path = filepath.Join(dir, *path)
		}
	}
	for _, d := range []struct {
		key, text string
		value     *time.Duration
	}{{"check-every", e.CheckEvery, &cfg.CheckEvery}, {"grace", e.Grace, &cfg.Grace}} {
		if d.text == "" {
			continue
		}
		if *d.value, err = input.ParseDuration(d.text); err != nil {
			return cfg, fmt.Errorf("key service %q: %s: %w", name, d.key, err)
		}
		if *d.value <= 0 {
			return cfg, fmt.Errorf("key service %q: %s must be above 0", name, d.key)
		}
	}
	return cfg, nil
}

// OpenKeyServices joins a keyfile with the services in the file of --key-services, whose path may be empty. Unlike a
// node, a command cannot wait for a token file to appear.
func OpenKeyServices(keyfile *encryption.Keyfile, path string) (*encryption.Services, error) {
	configs, err := ReadKeyServices(path)
	if err != nil {
		return nil, err
	}
	services, vaults, err := vault.OpenAll(keyfile, configs)
	for _, v := range vaults {
		if err := v.CheckFiles(); err != nil {
			return nil, Usagef("see docs/secure/vault.md", "%s: key service %q: %w", path, v.Name(), err)
		}
	}
	return services, err
}
