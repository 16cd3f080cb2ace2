package importer

import (
	"slices"
	"strings"
)

// withNested adds the fields of nested objects that columns name by a path, such as author.id. A field whose own name has the
// dot takes precedence.
func (c Columns) withNested(fields []field) []field {
	for _, name := range fieldNames() {
		column := c[name]
		if !strings.Contains(column, ".") || indexOfField(fields, column) >= 0 {
			continue
		}
		if f, ok := fieldAt(fields, column); ok {
			f.name = column
			fields = append(fields, f)
		}
	}
	return fields
}

func fieldAt(fields []field, path string) (field, bool) {
	name, rest, nested := strings.Cut(path, ".")
	i := indexOfField(fields, name)
	switch {
	case i < 0:
		return field{}, false
	case !nested:
		return fields[i], true
	case fields[i].raw[0] != '{':
		return field{}, false
	}
	return fieldAt(splitObject(fields[i].raw), rest)
}

func indexOfField(fields []field, name string) int {
	return slices.IndexFunc(fields, func(f field) bool { return strings.EqualFold(strings.TrimSpace(f.name), name) })
}
