package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Reading the file makes no call, so its address is never contacted.
func TestKeyServicesFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "services.yaml")
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(filepath.Join(dir, "token"), "hvs.token\n")
	const good = "bank:\n  address: https://vault.invalid\n  token-file: token\n"
	write(path, good+"  grace: 1d\n")
	if configs, err := ReadKeyServices(path); err != nil || len(configs) != 1 || configs[0].Grace != 24*time.Hour {
		t.Fatalf("%v, %v", configs, err)
	}
	for text, want := range map[string]string{
		"":                               "names no service",
		"bank:\n  token-file: token\n":   "there is no default",
		"address: https://vault.invalid": "line 1",
		good + "  tokenfile: x\n":        "did you mean token-file?",
		good + "  grace: 0s\n":           "above 0",
		good + good:                      "already",
	} {
		write(path, text)
		if _, err := ReadKeyServices(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: want %q, got %v", text, want, err)
		}
	}
}

// A node accepts the file while its token is missing, whatever Vault's variables say. A command needs the token at once.
func TestKeyServicesNeedNeitherTokenNorEnvironment(t *testing.T) {
	t.Setenv("VAULT_CACERT", filepath.Join(t.TempDir(), "gone.pem"))
	t.Setenv("VAULT_MAX_RETRIES", "many")
	path := writeFile(t, "services.yaml", "bank:\n  address: https://vault.invalid\n  token-file: later\n  ca-file: later.pem\n")
	if _, err := ReadKeyServices(path); err != nil {
		t.Error(err)
	}
	if _, err := OpenKeyServices(nil, path); err == nil || !strings.Contains(err.Error(), "token-file") {
		t.Errorf("for a command: %v", err)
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
