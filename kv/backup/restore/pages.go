package restore

import (
	"context"
	"io"
	"slices"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// mergeBytesMax bounds the rows that the merge of a section holds of a chain's incremental parts, unless that leaves a part
	// less than shareBytesMin.
	mergeBytesMax = 512 << 20
	shareBytesMin = 64 << 10
	// frameBytes is the usual limit of the rows in a frame.
	frameBytes = 1 << 20
)

// chainPages returns a section of each part of a chain, for a merge.
func (r *backupReader) chainPages(ctx context.Context, chain archive.Chain, s vipkvpb.BackupSection) (runs []pages) {
	share := max(mergeBytesMax/len(chain), shareBytesMin)
	for _, part := range chain {
		if part.From == 0 || share >= frameBytes {
			runs = append(runs, r.pages(ctx, part, s))
			continue
		}
		refs := part.Section(s)
		runs = append(runs, inShares(len(refs), share, r.countFrame, func(i int) ([]*vipkvpb.Change, error) {
			sealed, err := r.archive.Frame(ctx, part, refs[i])
			if err != nil {
				return nil, partError(part, err)
			}
			return r.open(ctx, part, s, i, sealed)
		}))
	}
	return runs
}

// inShares returns pages of about shareBytes. It keeps no rows, and so reads a larger frame again for each page. It calls passed
// at the end of each frame.
func inShares(frames, shareBytes int, passed func(), read func(frame int) ([]*vipkvpb.Change, error)) pages {
	var index, next int // of the frame, and of its next row
	return func() ([]*vipkvpb.Change, error) {
		if index == frames {
			return nil, io.EOF
		}
		rows, err := read(index)
		if err != nil {
			return nil, err
		}
		first := next
		for size := 0; next < len(rows) && size < shareBytes; next++ {
			size += pb.Size(rows[next])
		}
		page := slices.Clone(rows[first:next])
		if next == len(rows) {
			index, next = index+1, 0
			passed()
		}
		return page, nil
	}
}

// pages returns a section of a part, a frame at a time.
func (r *backupReader) pages(ctx context.Context, part *archive.Part, s vipkvpb.BackupSection) pages {
	frames, count, index := r.archive.Frames(part, s), part.FrameCount(s), -1
	depth := 0 // a chain may have thousands of incremental parts
	if part.From == 0 {
		depth = min(count, r.source.depth(s))
	}
	return r.source.readAhead(depth, func() (pages, error) {
		if index++; index >= count {
			return nil, io.EOF
		}
		sealed, err := frames.Next(ctx)
		if err != nil {
			return nil, partError(part, err)
		}
		index := int(frames.Index())
		return func() ([]*vipkvpb.Change, error) { return r.open(ctx, part, s, index, sealed) }, nil
	})
}

func (r *backupReader) open(ctx context.Context, part *archive.Part, s vipkvpb.BackupSection, index int, sealed []byte) ([]*vipkvpb.Change, error) {
	at := frame.Position{From: part.From, To: part.To, Section: s, Index: uint32(index)}
	rows, err := load.Patiently(ctx, r.began, func() ([]*vipkvpb.Change, error) { return r.source.openRows(ctx, r.opener, at, sealed) })
	if err != nil {
		return nil, partError(part, err)
	}
	return rows, nil
}

func (r *backupReader) countFrame() { r.source.FramesRead.Add(1) }
