package cli

import (
	"os"
	"path/filepath"
	"testing"
)

// A credentials file that contained null made the next change panic.
func TestNullCredentialsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials.json")
	if err := os.WriteFile(file, []byte("null"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := LoadCredentials(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Set("acme", "secret"); err != nil {
		t.Fatal(err)
	}
}
