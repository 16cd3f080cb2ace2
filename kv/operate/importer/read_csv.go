package importer

import (
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

const titleLinesMax = 20 // lines that may come before the header

// header is the row of a CSV file that names its columns.
type header struct {
	names     []string
	delimiter rune
	padded    bool // a space follows each delimiter
}

// readCSV reads a table whose header names the fields.
func (r *reader) readCSV() error {
	h, err := r.findHeader()
	if err != nil {
		return err
	}
	offset, lines := r.line-1, &rowLines{r: r}
	rows := csv.NewReader(lines)
	rows.Comma, rows.TrimLeadingSpace, rows.FieldsPerRecord = h.delimiter, h.padded, -1
	rounded := regexp.MustCompile(`^\d([.,]\d+)?E\+\d\d$`)
	float := regexp.MustCompile(`^\d+\.0$`)
	for {
		lines.first, lines.bytes = r.line, 0
		row, err := rows.Read()
		switch parse, isParse := errors.AsType[*csv.ParseError](err); {
		case err == io.EOF:
			return nil
		case lines.err != nil:
			return lines.err
		case isParse:
			return malformed(offset+parse.StartLine, "a double quote is misplaced or missing; "+
				"put a cell that contains one in double quotes, and write it twice")
		case err != nil:
			return err
		}
		line, _ := rows.FieldPos(0)
		line += offset
		if row[0] = strings.TrimPrefix(row[0], "\ufeff"); filled(row) == 0 || slices.Equal(row, h.names) {
			continue // an empty row, or the header of a file that was concatenated
		}
		fields, err := r.cells(line, h, row)
		if err != nil {
			return err
		}
		for _, f := range fields {
			if f.name != "text" && knownName(f.name) == f.name && rounded.MatchString(f.text) {
				return malformed(line, "field %q is %s, a number that a spreadsheet has rounded; export the column as text", f.name, f.text)
			}
			if f.name == "client_id" && float.MatchString(f.text) {
				r.warn(line, "client_id ends in .0, and is stored so; 7.0 and 7 are different ids")
			}
		}
		if hidesRows(h, fields) {
			r.warn(line, "a cell in double quotes seems to contain further rows, which are stored as part of it; "+
				"if they are messages, export the file with quoting")
		}
		if err := r.message(line, fields); err != nil {
			return err
		}
	}
}

// hidesRows reports whether a cell has a line break, the delimiters of a row, and the name of its own row's tenant.
func hidesRows(h header, fields []field) bool {
	tenant := fields[slices.IndexFunc(fields, func(f field) bool { return f.name == "tenant" })].text
	return slices.ContainsFunc(fields, func(f field) bool {
		return strings.Contains(f.text, "\n") && strings.Contains(f.text, tenant) &&
			strings.Count(f.text, string(h.delimiter)) >= len(h.names)-1
	})
}

// cells pairs the cells of a row with their names.
func (r *reader) cells(line int, h header, row []string) (fields []field, err error) {
	for i := range max(len(row), len(h.names)) {
		name := ""
		if i < len(h.names) {
			name = strings.TrimSpace(h.names[i])
		}
		switch {
		case i >= len(row) && name == "":
			continue
		case i >= len(row) || i >= len(h.names):
			return nil, malformed(line, "the row has %d cells and the header %d; a cell that contains %q or a line break "+
				"must be in double quotes", len(row), len(h.names), h.delimiter)
		case !utf8.ValidString(name + row[i]):
			return nil, malformed(line, "not valid UTF-8; save the file as CSV in UTF-8")
		case name == "" && (strings.TrimSpace(row[i]) == "" || r.extra == ExtraDrop):
			continue
		case name == "":
			return nil, malformed(line, "column %d has a value but no name; name it, or give --extra drop", i+1)
		}
		f := field{name: name, text: row[i]}
		if known := knownName(name); known != "" {
			f.name = known
			if trimmed := strings.TrimSpace(f.text); known != "text" && trimmed != f.text {
				f.text = trimmed
				r.warn(line, "space around the cell of "+known+" is removed")
			}
		}
		fields = append(fields, f)
	}
	return fields, nil
}

// findHeader reads up to and including the header. It skips a title, but no line that could be a message.
func (r *reader) findHeader() (header, error) {
	first := r.line
	for r.line < first+titleLinesMax {
		line := r.line
		b, err := r.nextLine()
		if err == io.EOF {
			break
		}
		if err != nil {
			return header{}, err
		}
		if bytes.Contains(bytes.TrimRight(b, space), []byte("\r")) {
			return header{}, malformed(line, "the lines end with CR alone; save the file with LF or CRLF")
		}
		h, known, cells := parseHeader(b)
		switch {
		case known >= 2:
			for _, name := range fieldNames() {
				if !slices.ContainsFunc(h.names, func(n string) bool { return knownName(n) == name }) {
					return header{}, malformed(line, "the header has no column %q", name)
				}
			}
			return h, nil
		case cells >= len(fieldNames()) || bytes.Contains(b, []byte(`":`)):
			return header{}, noHeader(first)
		case cells > 0 && !bytes.HasPrefix(b, []byte("sep=")):
			r.warn(line, "text above the header is skipped")
		}
	}
	return header{}, noHeader(first)
}

func noHeader(line int) error {
	return malformed(line, "this is neither JSON nor the header of a CSV file: %s", strings.Join(fieldNames(), ","))
}

// parseHeader splits a line at the delimiter that yields the most names of fields. known is their number, and cells is
// the greatest number of filled cells that any delimiter yields.
func parseHeader(line []byte) (h header, known, cells int) {
	for _, delimiter := range ",;\t|" {
		rows := csv.NewReader(bytes.NewReader(line))
		padded := delimiter != '\t' && bytes.Contains(line, []byte(string(delimiter)+" "))
		rows.Comma, rows.TrimLeadingSpace, rows.LazyQuotes = delimiter, padded, true
		names, _ := rows.Read() // a line that is no row has no names
		n := len(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return knownName(name) == "" }))
		if cells = max(cells, filled(names)); n > known {
			h, known = header{names, delimiter, padded}, n
		}
	}
	if len(bytes.Trim(line, space+",;|")) == 0 {
		cells = 0
	}
	return h, known, cells
}

// filled returns the number of cells that are not blank.
func filled(row []string) (n int) {
	for _, cell := range row {
		if strings.TrimSpace(cell) != "" {
			n++
		}
	}
	return n
}

// rowLines gives a csv.Reader one line at a time, and limits the length of a row, which that reader does not do.
type rowLines struct {
	r     *reader
	rest  []byte // the part of the current line that was not read yet
	first int    // the line on which the current row begins
	bytes int    // the length of the current row so far
	err   error  // the error that ended the reading, other than io.EOF
}

func (l *rowLines) Read(p []byte) (n int, err error) {
	if len(l.rest) == 0 {
		l.rest, err = l.r.nextLine()
		if l.bytes += len(l.rest); l.bytes > itemBytesMax {
			err = malformed(l.first, "the row is longer than 2MiB; a closing double quote may be missing")
		}
		if err != nil {
			if err != io.EOF {
				l.err = err
			}
			return 0, err
		}
	}
	n = copy(p, l.rest)
	l.rest = l.rest[n:]
	return n, nil
}
