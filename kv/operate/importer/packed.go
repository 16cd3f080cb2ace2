package importer

import "encoding/binary"

// packable reports whether pack keeps all of a message, as for those of JSON and CSV.
func (m *message) packable() bool {
	return !m.mayChange && !m.fromEdit && m.members == nil && m.reactions == nil && m.withReactors == nil && m.outdated == nil
}

// pack returns a message in one piece of memory. Only this process reads that form.
func (m *message) pack() []byte {
	parts := [...][]byte{[]byte(m.file), []byte(m.tenant), []byte(m.conversation), []byte(m.clientID), []byte(m.sender), m.body, m.verbatim}
	header, size := make([]byte, 0, 128), 0
	for _, n := range [...]int64{int64(m.line), m.sentMs, m.timeMs, m.verbatimMs} {
		header = binary.AppendVarint(header, n)
	}
	for _, part := range parts {
		header, size = binary.AppendVarint(header, int64(len(part))), size+len(part)
	}
	b := append(make([]byte, 0, len(header)+size), header...)
	for _, part := range parts {
		b = append(b, part...)
	}
	return b
}

// unpack reverses message.pack. The result shares no memory with b.
func unpack(b []byte) (m message) {
	var header [4 + 7]int64
	for i := range header {
		n, size := binary.Varint(b)
		header[i], b = n, b[size:]
	}
	m.line, m.sentMs, m.timeMs, m.verbatimMs = int(header[0]), header[1], header[2], header[3]
	sizes := header[4:]
	next := func() (part []byte) {
		part, b, sizes = b[:sizes[0]], b[sizes[0]:], sizes[1:]
		return part
	}
	m.file, m.tenant, m.conversation, m.clientID, m.sender = string(next()), string(next()), string(next()), string(next()), string(next())
	m.body, m.verbatim = append(m.body, next()...), append(m.verbatim, next()...) // nil if they are empty
	return m
}
