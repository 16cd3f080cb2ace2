package archive

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/vipkv/vipkv/kv/backup/store"
)

// piece is an object of a detached part: a checkpoint in one line, and then frames of one section, each after its length.
type piece struct {
	*checkpoint
	frames [][]byte
}

func parsePiece(body []byte, id FullID) (p piece, err error) {
	line, rest, _ := bytes.Cut(body, []byte("\n"))
	if p.checkpoint, err = parseCheckpoint(line, id); err != nil {
		return piece{}, err
	}
	for len(rest) > 0 {
		sealed, n := protowire.ConsumeBytes(rest)
		if n < 0 {
			return piece{}, fmt.Errorf("%w: a frame lies outside it", ErrDamaged)
		}
		p.frames, rest = append(p.frames, sealed), rest[n:]
	}
	return p, nil
}

func (a *Archive) readPiece(ctx context.Context, id FullID, name string) (piece, error) {
	body, err := a.get(ctx, name)
	if err != nil {
		return piece{}, err
	}
	p, err := parsePiece(body, id)
	if err == nil && p.piece(p.pieces()-1) != name {
		err = fmt.Errorf("%w: it is another piece", ErrDamaged)
	}
	return p, a.wrap(name, err)
}

// listPieces returns the sizes of the pieces of all attempts, by name.
func (a *Archive) listPieces(ctx context.Context, id FullID) (map[string]int64, error) {
	sizes := map[string]int64{}
	for o, err := range a.store.List(ctx, id.name("/"), nil) {
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(path.Base(o.Name), ".") { // not a temporary object
			sizes[o.Name] = o.Size
		}
	}
	return sizes, nil
}

// checkPieces fails unless the pieces that a checkpoint counts exist, and have the size c.Stored. It does not read them.
func (a *Archive) checkPieces(ctx context.Context, c *checkpoint) error {
	sizes, err := a.listPieces(ctx, c.FullID)
	if err != nil {
		return err
	}
	return a.checkListed(c, sizes)
}

// checkListed is checkPieces for a result of listPieces.
func (a *Archive) checkListed(c *checkpoint, sizes map[string]int64) error {
	var stored int64
	for _, series := range c.series() {
		for n := range series.pieces() {
			size, exists := sizes[series.piece(n)]
			if stored += size; !exists {
				return a.wrap(series.piece(n), store.ErrMissing)
			}
		}
	}
	if stored != c.Stored {
		return a.wrap(c.name("/"), fmt.Errorf("%w: its pieces have %d bytes instead of %d", ErrDamaged, stored, c.Stored))
	}
	return nil
}
