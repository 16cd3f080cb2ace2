package cli

import (
	"bytes"
	"encoding/json"
	"iter"
)

// The limits of the items that a listing holds in memory.
const (
	ListingPageItems = 1000
	listingPageBytes = 4 << 20
)

// Listing prints a list of any length, page by page: as tables, or with --json as one document.
type Listing[T any] struct {
	Field  string // the document's only field
	Bytes  func(T) int
	Object func(T) Object
	Table  func(page []T) [][]string
}

// Print prints up to limit items; 0: all. It returns the last one, their number, and whether there are more. After an error,
// the pages before it have been printed.
func (l Listing[T]) Print(a *App, items iter.Seq2[T, error], limit int) (last T, count int, more bool, err error) {
	var page []T
	pageBytes := 0
	for item, err := range items {
		if err != nil {
			return last, count, false, err
		}
		if more = limit > 0 && count == limit; more {
			break
		}
		if len(page) == ListingPageItems || pageBytes >= listingPageBytes {
			if err := l.printPage(a, page, count == len(page), false); err != nil {
				return last, count, false, err
			}
			page, pageBytes = nil, 0
		}
		page, pageBytes, last, count = append(page, item), pageBytes+l.Bytes(item), item, count+1
	}
	return last, count, more, l.printPage(a, page, count == len(page), true)
}

func (l Listing[T]) printPage(a *App, page []T, isFirst, isLast bool) error {
	if !a.JSON {
		return a.Table(l.Table(page))
	}
	var b bytes.Buffer
	if isFirst {
		b.WriteString(`{"` + l.Field + `":[`)
	}
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	for i, item := range page {
		if i > 0 || !isFirst {
			b.WriteByte(',')
		}
		if err := e.Encode(l.Object(item)); err != nil {
			return err
		}
		b.Truncate(b.Len() - len("\n"))
	}
	if isLast {
		b.WriteString("]}\n")
	}
	_, err := a.Out.Write(b.Bytes())
	return err
}
