package audit

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// exportPassesMax bounds the passes of an export. Each one after the first reads only the records that are new.
const exportPassesMax = 10

// spooled is a line that waits for the manifest of its export.
type spooled struct {
	Node, Position uint64
	Line           []byte
}

// Export writes a signed manifest, and then the records that it names. It returns their number.
//
// Records may expire before they are read, and the export then needs a later manifest. So they wait in spool, which must be
// empty, until the manifest is certain.
func Export(ctx context.Context, c Cluster, w io.Writer, spool io.ReadWriteSeeker) (records int, err error) {
	line, m, err := download(ctx, c, spool)
	if err != nil {
		return 0, err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return 0, err
	}
	extents := map[uint64]Extent{}
	for _, e := range m.Extents {
		extents[e.Node] = e
	}
	in, out := gob.NewDecoder(spool), bufio.NewWriter(w)
	fmt.Fprintf(out, "%s\n", line) // Flush returns the error
	for ctx.Err() == nil {
		var s spooled
		if err := in.Decode(&s); errors.Is(err, io.EOF) {
			return records, out.Flush()
		} else if err != nil {
			return records, fmt.Errorf("read the export's temporary file: %w", err)
		}
		if e := extents[s.Node]; e.From <= s.Position && s.Position <= e.To {
			records++
			fmt.Fprintf(out, "%s\n", s.Line)
		}
	}
	return records, ctx.Err()
}

// download returns a manifest, after it has written at least that manifest's records to spool.
func download(ctx context.Context, c Cluster, spool io.Writer) (line []byte, m Record, err error) {
	buffer := bufio.NewWriter(spool)
	out, readTo := gob.NewEncoder(buffer), map[uint64]uint64{}
	for range exportPassesMax {
		if line, m, err = manifest(ctx, c); err != nil {
			return nil, m, err
		}
		whole := true
		for _, e := range m.Extents {
			e.From = max(e.From, readTo[e.Node]+1)
			keep := func(l *vipkvpb.AuditLine) error { return out.Encode(spooled{e.Node, l.Position, l.Line}) }
			if err := walk(ctx, c, e, keep, func() { whole = false }); err != nil {
				return nil, m, err
			}
			readTo[e.Node] = e.To
		}
		if whole {
			return line, m, buffer.Flush()
		}
	}
	return nil, m, errors.New("the audit records expire faster than they can be read; check the nodes' clocks")
}
