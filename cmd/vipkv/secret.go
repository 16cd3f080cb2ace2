package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/vipkv/vipkv/proto/input"
)

// secretArgument resolves a credential or token from the command line. If value has the form @FILE, the result is the
// secret in that file. Otherwise it is value itself, without surrounding space.
func secretArgument(value string) (string, error) {
	value = strings.TrimSpace(strings.TrimPrefix(value, "\ufeff"))
	file, ok := strings.CutPrefix(value, "@")
	if !ok {
		if info, err := os.Stat(value); err == nil && info.Mode().IsRegular() {
			return "", failf(exitDenied, "to read the file, write @"+value, "%s is a file, not a credential or token", value)
		}
		return value, nil
	}
	file, err := expandPath(file)
	if err != nil {
		return "", fmt.Errorf("read a credential or token: %w", err)
	}
	b, err := input.ReadSmall(file)
	if err != nil {
		return "", fmt.Errorf("read a credential or token: %w", err)
	}
	secret, err := input.Secret(b)
	if err != nil {
		return "", failf(exitDenied, "", "%s: %w", file, err)
	}
	return secret, nil
}

// tokenArgument is like secretArgument, for a join token. An unusable token is a usage error.
func tokenArgument(value string) (string, error) {
	token, err := secretArgument(value)
	if e, ok := errors.AsType[*cliError](err); ok {
		e.code = exitUsage
	}
	return token, err
}

// expandPath replaces a leading ~ by the home directory, because no shell does that in a file, after @ or after =. It
// refuses ~USER and $VARIABLE. If the current directory has an entry with such a name, the path means that entry.
func expandPath(path string) (string, error) {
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
