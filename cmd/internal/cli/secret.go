package cli

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/vipkv/vipkv/proto/input"
)

// SecretArgument resolves a credential or token from the command line. If value has the form @FILE, the result is the
// secret in that file, and with @FILE:TENANT that of a tenant in a file of --credentials.
// Otherwise it is value itself, without surrounding space.
func SecretArgument(value string) (string, error) {
	value = strings.TrimSpace(strings.TrimPrefix(value, "\ufeff"))
	file, ok := strings.CutPrefix(value, "@")
	if !ok {
		if info, err := os.Stat(value); err == nil && info.Mode().IsRegular() {
			return "", Failf(ExitDenied, "to read the file, write @"+value, "%s is a file, not a credential or token", value)
		}
		return value, nil
	}
	file, err := ExpandPath(file)
	if err != nil {
		return "", fmt.Errorf("read a credential or token: %w", err)
	}
	b, err := input.ReadSmall(file)
	if i := strings.LastIndexByte(file, ':'); i > 0 && errors.Is(err, os.ErrNotExist) {
		if _, err := os.Stat(file[:i]); err == nil {
			return savedCredential(file[:i], file[i+1:])
		}
	}
	if err != nil {
		return "", fmt.Errorf("read a credential or token: %w", err)
	}
	secret, err := input.Secret(b)
	if err != nil {
		return "", Failf(ExitDenied, "@FILE:TENANT takes one credential from a file of --credentials", "%s: %w", file, err)
	}
	return secret, nil
}

// savedCredential returns the credential of a tenant from a file of --credentials.
func savedCredential(file, tenant string) (string, error) {
	saved, err := LoadCredentials(file)
	if err != nil {
		return "", err
	}
	if saved.ByTenant[tenant] == "" {
		return "", Failf(ExitDenied, "vipkv tenant list shows the names", "%s has no credential of tenant %q", file, tenant)
	}
	return saved.ByTenant[tenant], nil
}

// TokenArgument is like SecretArgument, for a join token. An unusable token is a usage error.
func TokenArgument(value string) (string, error) {
	token, err := SecretArgument(value)
	if e, ok := errors.AsType[*Error](err); ok {
		e.Code = ExitUsage
	}
	return token, err
}

// ExpandPath replaces a leading ~ by the home directory, because no shell does that in a file, after @ or after =. It
// refuses ~USER and $VARIABLE. If the current directory has an entry with such a name, the path means that entry.
func ExpandPath(path string) (string, error) {
	first, _, _ := strings.Cut(path, "/")
	if !strings.HasPrefix(first, "~") && !strings.HasPrefix(first, "$") {
		return path, nil
	}
	if _, err := os.Lstat(first); err == nil {
		return path, nil
	}
	if first != "~" {
		return "", fmt.Errorf("%s is not expanded; write the whole path", first)
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("cannot expand ~: %w", err)
	}
	return home + path[1:], nil
}
