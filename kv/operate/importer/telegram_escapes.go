package importer

import "bufio"

// hexEscapes replaces each escape \xNN by \u00NN. Many versions of Telegram Desktop write control characters in the former
// way, which JSON does not allow.
type hexEscapes struct {
	in   *bufio.Reader
	rest string // the part of an escape that was not returned yet
}

func (h *hexEscapes) Read(p []byte) (n int, err error) {
	for ; n < len(p); n++ {
		if h.rest != "" {
			p[n], h.rest = h.rest[0], h.rest[1:]
			continue
		}
		if n > 0 && h.in.Buffered() == 0 { // in may be a pipe
			break
		}
		if p[n], err = h.in.ReadByte(); err != nil {
			break
		}
		if p[n] != '\\' {
			continue
		}
		next, _ := h.in.Peek(1) // the next read meets an error again
		switch string(next) {
		case "x":
			h.rest = "u00"
		case `\`:
			h.rest = `\`
		default:
			continue
		}
		_, _ = h.in.Discard(1) // cannot fail: the byte is buffered
	}
	return n, err
}
