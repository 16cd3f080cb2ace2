package importer

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

const titleLinesMax = 20 // lines that may come before the header

// header is the row of a CSV file that names its columns.
type header struct {
	names     []string
	delimiter rune
	padded    bool // a space follows each delimiter

	rounded, float *regexp.Regexp // numbers that a spreadsheet has changed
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
	h.rounded, h.float = regexp.MustCompile(`^\d([.,]\d+)?E\+\d\d$`), regexp.MustCompile(`^\d+\.0$`)
	for {
		lines.first, lines.bytes = r.line, 0
		row, err := rows.Read()
		switch parse, isParse := errors.AsType[*csv.ParseError](err); {
		case err == io.EOF:
			return nil
		case lines.err != nil:
			return lines.err
		case isParse:
			err = r.malformed(offset+parse.StartLine, "a double quote is misplaced or missing; "+
				"put a cell that contains one in double quotes, and write it twice")
		case err == nil:
			line, _ := rows.FieldPos(0)
			err = r.row(offset+line, h, row)
		}
		if err := r.tolerate(err); err != nil {
			return err
		}
	}
}

// row reads the row that begins on a line.
func (r *reader) row(line int, h header, row []string) error {
	if row[0] = strings.TrimPrefix(row[0], "\ufeff"); filled(row) == 0 || slices.Equal(row, h.names) {
		return nil // an empty row, or the header of a file that was concatenated
	}
	fields, err := r.cells(line, h, row)
	if err != nil {
		return err
	}
	tenant := ""
	for _, f := range fields {
		switch name := r.columns.field(f.name); {
		case name != "" && name != "text" && h.rounded.MatchString(f.text):
			return r.malformed(line, "field %q is %s, a number that a spreadsheet has rounded; export the column as text", name, f.text)
		case name == "client_id" && h.float.MatchString(f.text):
			r.warn(line, "client_id ends in .0, and is stored so; 7.0 and 7 are different ids")
		case name == "tenant":
			tenant = f.text
		}
	}
	if hidesRows(h, fields, tenant) {
		r.warn(line, "a cell in double quotes seems to contain further rows, which are stored as part of it; "+
			"if they are messages, export the file with quoting")
	}
	return r.message(line, fields)
}

// hidesRows reports whether a cell has a line break, the delimiters of a row, and the name of its own row's tenant,
// which is empty if the row has none.
func hidesRows(h header, fields []field, tenant string) bool {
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
			return nil, r.malformed(line, "the row has %d cells and the header %d; a cell that contains %q or a line break "+
				"must be in double quotes", len(row), len(h.names), h.delimiter)
		case name == "" && (strings.TrimSpace(row[i]) == "" || r.extra == ExtraDrop):
			continue
		case name == "":
			return nil, r.malformed(line, "column %d has a value but no name; name it, or give --extra drop", i+1)
		}
		if err := r.checkText(line, []byte(row[i])); err != nil {
			return nil, err
		}
		f := field{name: name, text: row[i]}
		if known := r.columns.field(name); known != "" {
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
	var columns []string // of the widest line so far, which may be a header with other names
	var titles []int
	var firstText []byte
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
			return header{}, r.malformed(line, "some lines end with CR alone; save the file with LF or CRLF")
		}
		if line == first {
			firstText = bytes.TrimSpace(b)
		}
		h, known, widest := r.parseHeader(b)
		if known >= 2 || filled(widest) >= len(r.required())-2 { // a title may have any bytes
			if err := r.checkText(line, b); err != nil {
				return header{}, err
			}
		}
		switch cells := filled(widest); {
		case known >= 2:
			for _, title := range titles {
				r.warn(title, "text above the header is skipped")
			}
			return h, r.checkHeader(line, h)
		case line > first && opensJSON(b):
			return header{}, &Error{Malformed, fmt.Sprintf("%s: %.60q comes before the JSON", place(r.file, first), firstText),
				"remove comments, titles and the fences of Markdown; JSON allows none"}
		case bytes.Contains(b, []byte(`":`)):
			return header{}, r.noHeader(first, firstText, nil)
		case cells >= len(r.required()):
			if cells > filled(columns) {
				columns = widest
			}
			return header{}, r.noHeader(first, firstText, columns)
		case cells > filled(columns):
			columns = widest
			fallthrough
		case cells > 0:
			if !bytes.HasPrefix(b, []byte("sep=")) {
				titles = append(titles, line)
			}
		}
	}
	return header{}, r.noHeader(first, firstText, columns)
}

// opensJSON reports whether a line looks like the first one of a JSON file.
func opensJSON(line []byte) bool {
	rest, ok := bytes.CutPrefix(bytes.TrimLeft(line, space+"["), []byte("{"))
	rest = bytes.TrimSpace(rest)
	return ok && (len(rest) == 0 || rest[0] == '"')
}

// checkHeader fails if a header lacks a column.
func (r *reader) checkHeader(line int, h header) error {
	for _, field := range r.required() {
		if !slices.ContainsFunc(h.names, func(name string) bool { return r.columns.field(name) == field }) {
			name, remedy := r.missing(field)
			return &Error{Malformed, fmt.Sprintf("%s: the header has no column %q; its columns are %s", place(r.file, line), name,
				listed(h.names)), remedy}
		}
	}
	return nil
}

// noHeader returns the error for a file without a header, which begins with firstText. columns may be those of a header with other names.
func (r *reader) noHeader(line int, firstText []byte, columns []string) error {
	if regexp.MustCompile(`^\x{200e}?\[?\d+[./-]\d+[./-]\d+,? \d+[:.]\d\d[^,;|\t]{0,10}( -|\]) `).Match(firstText) {
		return &Error{Malformed, place(r.file, line) + ": this looks like a chat that WhatsApp has exported as text, which is not supported",
			"convert it to a CSV file with the columns from,ts,text, and import that with --make-ids"}
	}
	text := fmt.Sprintf("%s: this is neither JSON nor the header of a CSV file with the columns %s", place(r.file, line),
		strings.Join(r.required(), ","))
	if filled(columns) < 2 {
		return &Error{Malformed, text, "vipkv import --help describes the file"}
	}
	return &Error{Malformed, text + "; found: " + listed(columns),
		"name the columns with --map, such as --map 'from=Author,text=Content'; --tenant and --conversation stand in for missing ones"}
}

// parseHeader splits a line at the delimiter that yields the most names of fields. known is their number, and widest has
// the cells of the delimiter that yields the most filled ones.
func (r *reader) parseHeader(line []byte) (h header, known int, widest []string) {
	if len(bytes.Trim(line, space+",;|")) == 0 {
		return h, 0, nil
	}
	for _, delimiter := range ",;\t|" {
		rows := csv.NewReader(bytes.NewReader(line))
		padded := delimiter != '\t' && bytes.Contains(line, []byte(string(delimiter)+" "))
		rows.Comma, rows.TrimLeadingSpace, rows.LazyQuotes = delimiter, padded, true
		names, _ := rows.Read() // a line that is no row has no names
		n := len(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return r.columns.field(name) == "" }))
		if filled(names) > filled(widest) {
			widest = names
		}
		if n > known {
			h, known = header{names: names, delimiter: delimiter, padded: padded}, n
		}
	}
	return h, known, widest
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
			err = l.r.malformed(l.first, "the row is longer than 2MiB; a closing double quote may be missing")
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
