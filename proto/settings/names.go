package settings

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// namesMax bounds a list of tenants.
const namesMax = 100

// Names is a sorted list of tenants' names with commas between them. It is a string, so that Values can be compared.
type Names string

// List returns the names.
func (n Names) List() []string {
	return strings.FieldsFunc(string(n), func(r rune) bool { return r == ',' || r == ' ' })
}

// String returns "none" for an empty list. A comma tells the tenant of that name from it.
func (n Names) String() string {
	switch n {
	case "":
		return "none"
	case "none":
		return "none,"
	}
	return string(n)
}

func parseNames(text string) (Names, error) {
	if text == "none" {
		return "", nil
	}
	list := slices.Compact(slices.Sorted(slices.Values(Names(text).List())))
	if len(list) == 0 || len(list) > namesMax {
		return "", fmt.Errorf("want none, or up to %d tenants' names with commas between them", namesMax)
	}
	valid := regexp.MustCompile(`^[a-z0-9][a-z0-9._-]*$`)
	for _, name := range list {
		if len(name) > textBytesMax || !valid.MatchString(name) {
			return "", fmt.Errorf("%.*q cannot be the name of a tenant", textBytesMax, name)
		}
	}
	return Names(strings.Join(list, ",")), nil
}

// setNames is Values.Set for a list.
func (s Setting) setNames(v *Values, text string) error {
	names, err := parseNames(text)
	if err != nil {
		return fmt.Errorf("setting %s: %w", s.Name, err)
	}
	*s.names(v) = names
	return nil
}
