package history

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// ReadAll reads a whole history. Unknown fields and invalid operations are errors.
func ReadAll(r io.Reader) ([]Op, error) { return readLines(r, "operation", (*Op).Validate) }

// WriteAll writes a whole history. Invalid operations are errors.
func WriteAll(w io.Writer, ops []Op) error { return writeLines(w, ops, (*Op).Validate) }

// ReadFaults reads faults that WriteFaults wrote. Unknown fields and invalid faults are errors.
func ReadFaults(r io.Reader) ([]Fault, error) { return readLines(r, "fault", (*Fault).validate) }

// WriteFaults writes faults as newline-delimited JSON. Invalid faults are errors.
func WriteFaults(w io.Writer, all []Fault) error { return writeLines(w, all, (*Fault).validate) }

// readLines reads newline-delimited JSON. noun is the word for an item in error messages.
func readLines[T any](r io.Reader, noun string, validate func(*T) error) (items []T, err error) {
	dec := json.NewDecoder(r)
	dec.DisallowUnknownFields()
	for {
		var item T
		err := dec.Decode(&item)
		if errors.Is(err, io.EOF) {
			return items, nil
		}
		if err := cmp.Or(err, validate(&item)); err != nil {
			return nil, fmt.Errorf("read %s %d: %w", noun, len(items)+1, err)
		}
		items = append(items, item)
	}
}

func writeLines[T any](w io.Writer, items []T, validate func(*T) error) error {
	enc := json.NewEncoder(w)
	for i := range items {
		err := validate(&items[i])
		if err == nil {
			err = enc.Encode(&items[i])
		}
		if err != nil {
			return fmt.Errorf("write line %d: %w", i+1, err)
		}
	}
	return nil
}
