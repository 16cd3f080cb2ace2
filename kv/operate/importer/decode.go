package importer

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"

	"github.com/vipkv/vipkv/proto/input"
)

const bufferBytes = 64 << 10

// Encoding is a character encoding. The zero value stands for UTF-8.
type Encoding struct {
	name  string
	codec encoding.Encoding
}

// ParseEncoding returns the encoding with one of the names that browsers know, or the name of a Windows code page.
func ParseEncoding(name string) (Encoding, error) {
	label := strings.ToLower(strings.TrimSpace(name))
	codePages := map[string]string{"cp932": "shift_jis", "cp936": "gbk", "cp949": "euc-kr", "cp950": "big5", "latin-1": "latin1"}
	codec, err := htmlindex.Get(cmp.Or(codePages[label], label))
	if err != nil || codec == encoding.Replacement {
		return Encoding{}, fmt.Errorf("unknown encoding %q", name)
	}
	if codec == unicode.UTF8 {
		return Encoding{}, nil
	}
	return Encoding{label, codec}, nil
}

// hasAllCharacters reports whether a text in the encoding can itself contain U+FFFD.
func (e Encoding) hasAllCharacters() bool {
	return strings.HasPrefix(e.name, "utf-") || e.name == "gb18030"
}

// encodingOf returns the encoding that the first four bytes of a text show: by a byte order mark, or by the zero bytes
// around ASCII characters. mark is the length of the former. ok is false if they show none.
func encodingOf(start []byte) (e Encoding, mark int, ok bool) {
	little := Encoding{"utf-16le", unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)}
	big := Encoding{"utf-16be", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)}
	switch s := string(start); {
	case strings.HasPrefix(s, "\xef\xbb\xbf"):
		return Encoding{}, 3, true
	case s == "\xff\xfe\x00\x00":
		return Encoding{"utf-32le", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)}, 4, true
	case s == "\x00\x00\xfe\xff":
		return Encoding{"utf-32be", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)}, 4, true
	case strings.HasPrefix(s, "\xff\xfe"):
		return little, 2, true
	case strings.HasPrefix(s, "\xfe\xff"):
		return big, 2, true
	case len(s) == 4 && s[0] != 0 && s[1] == 0 && s[2] != 0 && s[3] == 0:
		return little, 0, true
	case len(s) == 4 && s[0] == 0 && s[1] != 0 && s[2] == 0 && s[3] != 0:
		return big, 0, true
	}
	return Encoding{}, 0, false
}

// open makes a file the reader's source, as UTF-8 whose lines end with LF or CRLF. name is empty unless it lies in a folder.
func (r *reader) open(name string, file io.Reader) (err error) {
	r.source = source{file: name, line: 1}
	if r.in, err = input.Inflate(&sticky{in: file}); err != nil {
		return r.readError(err)
	}
	start, err := r.in.Peek(4)
	if err != nil && err != io.EOF {
		return r.readError(err)
	}
	if string(start) == "PK\x03\x04" {
		return &Error{Malformed, "this is a ZIP archive or a spreadsheet", "give an archive's name with --file; save a spreadsheet as CSV"}
	}
	e, mark, shown := encodingOf(start)
	if !shown {
		e = r.encoding
	}
	_, _ = r.in.Discard(mark) // cannot fail: the bytes are buffered
	if r.decoded = e; e.codec != nil {
		if err := r.checkNotUTF8(); err != nil {
			return err
		}
		r.in = bufio.NewReaderSize(transform.NewReader(r.in, e.codec.NewDecoder()), bufferBytes)
	}
	if r.endsLinesWithCR() {
		r.in = bufio.NewReaderSize(&carriageReturns{in: r.in}, bufferBytes)
	}
	return nil
}

// checkNotUTF8 notices a file in UTF-8 that is to be read in another encoding, which would garble it without an error. A few
// characters may be valid in both by chance.
func (r *reader) checkNotUTF8() error {
	const chanceCharacters = 3
	if strings.HasPrefix(r.decoded.name, "utf-") {
		return nil
	}
	start, _ := r.in.Peek(bufferBytes) // the next read meets an error again
	wide := 0
	for len(start) > 0 && utf8.FullRune(start) {
		c, n := utf8.DecodeRune(start)
		if start = start[n:]; n > 1 {
			wide++
		} else if c == utf8.RuneError {
			return nil
		}
	}
	if wide > chanceCharacters {
		return &Error{Malformed, "the file is UTF-8, not " + r.decoded.name, "leave out --encoding"}
	} else if wide > 0 {
		r.warn(1, "the file is also valid UTF-8; if it is that, leave out --encoding")
	}
	return nil
}

// checkText fails if a part of the file, which begins on a line, has bytes that its encoding does not allow. A decoder has
// replaced these by U+FFFD.
func (r *reader) checkText(line int, b []byte) error {
	if r.decoded.codec == nil {
		if !utf8.Valid(b) {
			return r.malformed(line+input.LineAt(b, input.InvalidUTF8(b))-1, "not valid UTF-8; name the file's encoding with --encoding, "+
				"such as windows-1252, gbk or shift_jis")
		}
		return nil
	}
	switch i := bytes.Index(b, []byte("\ufffd")); {
	case i < 0:
	case r.decoded.hasAllCharacters():
		r.warn(line+input.LineAt(b, i)-1, "a damaged character is stored as U+FFFD")
	default:
		return r.malformed(line+input.LineAt(b, i)-1, "not valid %s; give another --encoding", r.decoded.name)
	}
	return nil
}

// endsLinesWithCR reports whether the first line ends with CR alone, as in the files of Excel for the Mac.
func (r *reader) endsLinesWithCR() bool {
	ahead := bufio.NewReaderSize(&lookahead{in: r.in}, 256)
	for afterCR := false; ; {
		c, err := ahead.ReadByte()
		if err != nil || c == '\n' || afterCR && c != '\r' {
			return afterCR && c != '\n'
		}
		afterCR = c == '\r'
	}
}

// carriageReturns replaces each CR and each CRLF by LF.
type carriageReturns struct {
	in      io.Reader
	afterCR bool
}

func (c *carriageReturns) Read(p []byte) (kept int, err error) {
	n, err := c.in.Read(p)
	for _, b := range p[:n] {
		skip := c.afterCR && b == '\n'
		if c.afterCR = b == '\r'; c.afterCR {
			b = '\n'
		}
		if !skip {
			p[kept] = b
			kept++
		}
	}
	return kept, err
}

// lookahead reads the beginning of in without consuming it. It fails at the end of in's buffer, and waits for no more
// bytes than it must, because in may be a pipe.
type lookahead struct {
	in     *bufio.Reader
	offset int
}

func (l *lookahead) Read(p []byte) (int, error) {
	b, err := l.in.Peek(max(l.offset+1, l.in.Buffered()))
	if len(b) <= l.offset {
		return 0, err
	}
	n := copy(p, b[l.offset:])
	l.offset += n
	return n, nil
}

// sticky repeats the first error of a reader. A bufio.Reader reports it only once, and that may be to a lookahead.
type sticky struct {
	in  io.Reader
	err error
}

func (s *sticky) Read(p []byte) (n int, err error) {
	if s.err == nil {
		n, s.err = s.in.Read(p)
	}
	return n, s.err
}
