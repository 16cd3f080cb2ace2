package importer

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

func fieldNames() []string {
	return []string{"tenant", "conversation", "from", "client_id", "ts", "text"}
}

// knownName returns the member of fieldNames that name stands for, or "". Case does not matter, and client_id may be
// written as "client id" or clientId.
func knownName(name string) string {
	switch name = strings.ToLower(strings.TrimSpace(name)); name {
	case "client id", "client-id", "clientid":
		return "client_id"
	}
	if slices.Contains(fieldNames(), name) {
		return name
	}
	return ""
}

// Columns has the names that a file uses for the fields of a message, by field.
type Columns map[string]string

// ParseColumns reads lists such as "from=Author,client_id=Message ID". A comma separates two pairs only if a word and "="
// follow it.
func ParseColumns(lists []string) (Columns, error) {
	c, next := Columns{}, regexp.MustCompile(`,([^,=]+=)`)
	for _, list := range lists {
		for pair := range strings.SplitSeq(next.ReplaceAllString(list, "\x00$1"), "\x00") {
			name, column, _ := strings.Cut(pair, "=")
			field, column := knownName(name), strings.TrimSpace(column)
			switch other := c.mapped(column); {
			case field == "":
				return nil, fmt.Errorf("%q is none of the fields %s; write FIELD=COLUMN", name, strings.Join(fieldNames(), ", "))
			case column == "":
				return nil, fmt.Errorf("%s needs a column, as in %[1]s=COLUMN", field)
			case c[field] != "":
				return nil, fmt.Errorf("%s appears twice", field)
			case other != "":
				return nil, fmt.Errorf("%s and %s have the same column", other, field)
			}
			c[field] = column
		}
	}
	return c, nil
}

// mapped returns the field that is mapped to a column, or "".
func (c Columns) mapped(column string) string {
	for field, name := range c {
		if strings.EqualFold(name, strings.TrimSpace(column)) {
			return field
		}
	}
	return ""
}

// field returns the member of fieldNames that a column or a JSON field holds, or "".
func (c Columns) field(column string) string {
	if field := c.mapped(column); field != "" {
		return field
	}
	if field := knownName(column); c[field] == "" {
		return field
	}
	return ""
}

// given returns the value of a field that the configuration has for all messages, or "".
func (r *reader) given(field string) string {
	switch field {
	case "tenant":
		return r.tenant
	case "conversation":
		return r.conversation
	}
	return ""
}

// required returns the fields that the file must have.
func (r *reader) required() []string {
	return slices.DeleteFunc(fieldNames(), r.isOptional)
}

func (r *reader) isOptional(field string) bool {
	return r.given(field) != "" || field == "client_id" && r.makeIDs
}

// missing names a field that the file lacks, as the file should name it, and says how to supply it.
func (r *reader) missing(field string) (name, remedy string) {
	switch {
	case r.columns[field] != "":
		return r.columns[field], "correct --map"
	case field == "tenant" || field == "conversation":
		return field, fmt.Sprintf("give --%s NAME, or --map %[1]s=COLUMN", field)
	case field == "client_id":
		return field, "give --map client_id=COLUMN, or --make-ids if the messages have no ids"
	}
	return field, "give --map " + field + "=COLUMN"
}

// listed returns the first names of columns for an error.
func listed(names []string) string {
	const shownMax = 20
	var shown []string
	for _, name := range names {
		if name = strings.TrimSpace(name); name != "" && len(shown) < shownMax {
			shown = append(shown, fmt.Sprintf("%.40q", name))
		}
	}
	return strings.Join(shown, ", ")
}
