package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/vipkv/vipkv/proto/input"
)

// StrictYAML decodes one YAML document into v. If the document has an unknown key, the error gives its line number.
func StrictYAML(b []byte, v any) error {
	if err := checkSpaces(b); err != nil {
		return err
	}
	d := yaml.NewDecoder(bytes.NewReader(b))
	d.KnownFields(true)
	if err := d.Decode(v); err != nil && !errors.Is(err, io.EOF) { // EOF: an empty file
		return explainYAML(b, reflect.TypeOf(v).Elem(), err)
	}
	if err := d.Decode(&yaml.Node{}); !errors.Is(err, io.EOF) {
		return errors.New("the file has more than one YAML document")
	}
	return nil
}

// explainYAML rewords an error of package yaml without the names of Go types. t is the type of the document b.
func explainYAML(b []byte, t reflect.Type, err error) error {
	typed, ok := errors.AsType[*yaml.TypeError](err)
	if !ok {
		hasMark := bytes.HasPrefix(b, []byte{0xff, 0xfe}) || bytes.HasPrefix(b, []byte{0xfe, 0xff}) // yaml reads these
		if _, encoding := input.Text(b); encoding != nil && (!hasMark || errors.Is(encoding, input.ErrUTF32)) {
			return encoding
		}
		if i := input.InvalidUTF8(b); i >= 0 && !hasMark {
			return fmt.Errorf("line %d: not valid UTF-8; save the file as UTF-8", input.LineAt(b, i))
		}
		if at := regexp.MustCompile(`(?m)^ *\t+ *[^\s#]`).FindIndex(b); at != nil {
			return fmt.Errorf("%s (line %d is indented with a tab; YAML needs spaces)",
				strings.TrimPrefix(err.Error(), "yaml: "), input.LineAt(b, at[0]))
		}
		if at := regexp.MustCompile("(?m)^\ufeff?```").FindIndex(b); at != nil {
			return fmt.Errorf("line %d: ``` is a fence of Markdown, and no YAML; remove it", input.LineAt(b, at[0]))
		}
		text := strings.TrimPrefix(err.Error(), "yaml: ")
		if strings.HasPrefix(text, "found ") || strings.HasSuffix(text, " in this context") && !strings.HasPrefix(text, "line ") {
			text = "line 1: " + text // package yaml names each line but the first
		}
		return errors.New(text)
	}
	unknown := regexp.MustCompile(`(?s)^(line \d+: field (.*) not found) in type (\S+)$`)
	wrongKind := regexp.MustCompile(`(?s)^(line \d+): cannot unmarshal .* into (\S+)$`)
	var messages []string
	for _, message := range typed.Errors {
		if m := unknown.FindStringSubmatch(message); m != nil {
			message = m[1]
			if t.Kind() == reflect.Map { // the fields are those of its entries
				t = t.Elem()
			}
			if key := input.Closest(m[2], yamlKeys(t)); key != "" && m[3] == t.String() {
				message += "; did you mean " + key + "?"
			}
		} else if m := wrongKind.FindStringSubmatch(message); m != nil {
			message = m[1] + ": " + yamlKind(m[2]) + " is needed here"
		}
		message, _, _ = strings.Cut(message, " in type ")
		messages = append(messages, message)
	}
	return errors.New(strings.Join(messages, "\n  "))
}

func yamlKeys(t reflect.Type) (keys []string) {
	for field := range t.Fields() {
		if key, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); key != "" && key != "-" {
			keys = append(keys, key)
		}
	}
	return keys
}

// yamlKind describes the values that fit the Go type with the given name.
func yamlKind(goType string) string {
	switch {
	case goType == "string":
		return "a single value"
	case goType == "bool":
		return "true or false"
	case goType == "time.Duration":
		return "a duration such as 30s"
	case strings.HasPrefix(goType, "[]"):
		return "a list"
	case strings.HasPrefix(goType, "map[") || strings.Contains(goType, "."):
		return `a map with lines of the form "key: value"`
	}
	return "a number"
}

// StringList is a list of strings in a YAML file. It may also be written as on the command line: one item, or several
// with commas between them.
type StringList []string

func (l *StringList) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return n.Decode((*[]string)(l))
	}
	*l = input.List(strings.Split(n.Value, ","))
	return nil
}

// LabelMap is a map in a YAML file. It may also be written as on the command line, such as zone=a,rack=3.
type LabelMap map[string]string

func (m *LabelMap) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return n.Decode((*map[string]string)(m))
	}
	*m = LabelMap{}
	for _, pair := range input.List(strings.Split(n.Value, ",")) {
		key, value, ok := strings.Cut(pair, "=")
		if key = strings.TrimSpace(key); !ok || (*m)[key] != "" {
			return &yaml.TypeError{Errors: []string{fmt.Sprintf("line %d: %.40q is not key=value, or repeats a key", n.Line, pair)}}
		}
		(*m)[key] = strings.TrimSpace(value)
	}
	return nil
}

// checkSpaces fails if the indentation of a line, or the place after its key or dash, has a character that only looks like a
// space. Text from web pages and word processors has these, and YAML takes them for a part of a word.
func checkSpaces(b []byte) error {
	at := regexp.MustCompile(`(?m)^\x{feff}? *(?:-|[\w.-]+:)? *([\x{a0}\x{202f}\x{3000}])`).FindSubmatchIndex(b)
	if at == nil {
		return nil
	}
	name := map[string]string{"\u00a0": "a no-break space (U+00A0)", "\u202f": "a narrow no-break space (U+202F)",
		"\u3000": "an ideographic space (U+3000)"}[string(b[at[2]:at[3]])]
	return fmt.Errorf("line %d has %s; replace it by an ordinary space", input.LineAt(b, at[2]), name)
}
