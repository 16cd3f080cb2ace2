package data

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

// txnCheck is the comparison of the step "check".
type txnCheck struct {
	operator string // "exists", "absent", or a sign such as "<="
	value    string
	number   int64 // value, for the operators that compare numbers
}

// parseCheck parses the text after the key of a step "check".
func parseCheck(text string) (c txnCheck, err error) {
	var hasValue bool
	c.operator, c.value, hasValue = strings.Cut(text, " ")
	switch c.operator {
	case "exists", "absent":
		if hasValue {
			err = fmt.Errorf("nothing may follow %q", c.operator)
		}
	case "=", "==", "!=":
		if !hasValue {
			err = fmt.Errorf("a value must follow %q", c.operator)
		}
	case "<", "<=", ">", ">=":
		if c.number, err = strconv.ParseInt(c.value, 10, 64); err != nil {
			err = fmt.Errorf("a whole number that fits into 64 bits must follow %q", c.operator)
		}
	default:
		err = errors.New("check takes a key, then =, !=, <, <=, > or >= with a value, or exists, or absent")
	}
	return c, err
}

// run reads a key in tx, and fails unless the check holds for it.
func (c txnCheck) run(ctx context.Context, tx *client.Tx, key []byte) error {
	item, err := tx.Get(ctx, key)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return cli.KeyError(key, err)
	}
	exists, found := err == nil, "it does not exist"
	if exists {
		found = fmt.Sprintf("its value is %.80q", item.Value)
	}
	if c.holds(exists, string(item.Value)) {
		return nil
	}
	want := strings.TrimSpace(c.operator + " " + c.value)
	return &cli.Error{Code: cli.ExitConflict, Hint: "nothing was written", Err: fmt.Errorf("key %s fails the check %.80q: %s", cli.Quote(key), want, found)}
}

// holds evaluates the check. A value that is not a whole number fails every comparison of numbers.
func (c txnCheck) holds(exists bool, value string) bool {
	switch c.operator {
	case "exists":
		return exists
	case "absent":
		return !exists
	case "=", "==":
		return exists && value == c.value
	case "!=":
		return !exists || value != c.value
	}
	n, err := strconv.ParseInt(value, 10, 64)
	switch {
	case err != nil && exists:
		return false
	case n == c.number:
		return strings.HasSuffix(c.operator, "=")
	}
	return (n < c.number) == strings.HasPrefix(c.operator, "<")
}
