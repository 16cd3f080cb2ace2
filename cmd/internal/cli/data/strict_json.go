package data

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto/input"
)

// checkLossless fails if decoding the valid JSON document b would silently change or drop a part of it.
func checkLossless(b []byte) error {
	if i := max(input.InvalidUTF8(b), input.LoneSurrogate(b)); i >= 0 {
		return fmt.Errorf("line %d: not valid UTF-8 text; encode binary keys, values and bodies as base64", input.LineAt(b, i))
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	if err := checkFields(d); err != nil {
		return fmt.Errorf("line %d: %w", input.LineAt(b, int(d.InputOffset())-1), err)
	}
	return nil
}

// checkFields reads one JSON value from d. It fails if the value contains a null, or an object that has a field twice.
// Names are compared without regard to case, as in encoding/json.
func checkFields(d *json.Decoder) error {
	start, err := d.Token()
	if err == nil && start == nil {
		return errors.New("null is not allowed; give a value or leave the field out")
	}
	if _, nested := start.(json.Delim); err != nil || !nested {
		return err
	}
	const fieldsMax = 100 // only an object that stands in place of a number can have more
	var names []string
	for d.More() {
		if start == json.Delim('{') {
			token, err := d.Token()
			if err != nil {
				return err
			}
			name, _ := token.(string) // the name of a field is always a string
			if slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) }) {
				return fmt.Errorf("the field %q appears twice, ignoring case", name)
			}
			if names = append(names, name); len(names) > fieldsMax {
				return errors.New("the object has too many fields")
			}
		}
		if err := checkFields(d); err != nil {
			return err
		}
	}
	_, err = d.Token() // the closing bracket
	return err
}
