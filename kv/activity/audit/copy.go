package audit

import (
	"context"
	"fmt"
	"slices"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	streamPrefix = "audit/"
	copyTimeout  = 30 * time.Second
	// copyPause lets the records of a burst share an append.
	copyPause = 100 * time.Millisecond
)

// Streams is the part of internaltenant.Store that holds the copies.
type Streams interface {
	Available() bool
	Append(context.Context, *vipkvpb.AppendRequest, time.Duration) (*vipkvpb.AppendResponse, error)
	Read(context.Context, *vipkvpb.ReadRequest) (*vipkvpb.ReadResponse, error)
	List(context.Context, *vipkvpb.ListRequest) (*vipkvpb.ListResponse, error)
}

func streamOf(node uint64) []byte { return fmt.Appendf(nil, "%s%d", streamPrefix, node) }

// readCopies reads a page of a node's stream, without the redacted records that a recovery has put in the place of lost
// ones. The page is empty only if no records follow. readCopies changes req.
func readCopies(ctx context.Context, s Streams, req *vipkvpb.ReadRequest) (*vipkvpb.ReadResponse, error) {
	for limit := int(req.Limit); ; req.Limit = batchMax {
		page, err := s.Read(ctx, req)
		if err != nil || len(page.Records) == 0 {
			return page, err
		}
		end := page.Records[len(page.Records)-1].Seq
		page.Records = slices.DeleteFunc(page.Records, func(r *vipkvpb.Record) bool {
			return r.State == vipkvpb.RecordState_RECORD_REDACTED
		})
		if len(page.Records) > limit {
			page.Records, page.More = page.Records[:limit], true
		}
		if len(page.Records) > 0 || !page.More {
			return page, nil
		}
		if req.Reverse {
			req.BeforeSeq = end
		} else {
			req.AfterSeq = end
		}
	}
}

// SetKeep changes Config.Keep. The stream gets the new retention with the next record.
func (l *Log) SetKeep(d time.Duration) { l.keep.Store(int64(d)) }

// Copy copies records from the files to the node's stream, and removes old files, until ctx ends.
func (l *Log) Copy(ctx context.Context, s Streams) error {
	clock, failing := wait.Real{}, false
	for clock.Await(ctx, l.wakeCopy) == nil {
		done, pause := false, retryPause
		if s.Available() {
			attempt, cancel := context.WithTimeout(ctx, copyTimeout)
			err := l.copyNew(attempt, s)
			cancel()
			if err != nil && !failing && ctx.Err() == nil {
				l.cfg.Logger.Info("audit records are not copied yet, trying again", "error", err)
			}
			done, failing = err == nil, err != nil
		}
		if done {
			pause = copyPause
		} else {
			wait.Signal(l.wakeCopy)
		}
		if clock.Sleep(ctx, pause) != nil {
			break
		}
	}
	return nil
}

// copyNew copies the synced records that follow the stream's last one (I3). Each append is conditional on the stream's
// length, so a retry stores no record twice.
func (l *Log) copyNew(ctx context.Context, s Streams) error {
	stream := streamOf(uint64(l.cfg.Node))
	page, err := readCopies(ctx, s, &vipkvpb.ReadRequest{Stream: stream, Reverse: true, Limit: 1})
	if err != nil {
		return err
	}
	length, copied := page.Head.GetLastSeq(), ID{}
	if len(page.Records) > 0 {
		copied = idOf(page.Records[0].Body)
	}
	if copied.Run > l.run { // the files were lost, and the clock has gone back
		copied = ID{Run: l.run}
	}
	written, _ := l.progress()
	names, _, err := l.cfg.Dir.Names()
	if err != nil {
		return err
	}
	for len(names) > 1 && firstOf(names[1]).compare(copied) <= 0 {
		names = names[1:]
	}
	for _, name := range names {
		lines, err := l.cfg.Dir.Read(name)
		if err != nil {
			return err
		}
		for batch := range slices.Chunk(l.between(lines, copied, idOf(written)), batchMax) {
			resp, err := s.Append(ctx, &vipkvpb.AppendRequest{Stream: stream, Records: batch, ExpectLastSeq: &length},
				time.Duration(l.keep.Load()))
			if err != nil {
				return err
			}
			last := batch[len(batch)-1].Body
			length, copied = resp.LastSeq, idOf(last)
			l.mu.Lock()
			l.mu.copied = last
			l.notifyLocked()
			l.mu.Unlock()
		}
	}
	return l.cfg.Dir.prune(copied)
}

// between returns the authentic lines above one id and up to another. It searches from the end, where they are.
func (l *Log) between(lines [][]byte, above, upTo ID) (records []*vipkvpb.Record) {
	for _, line := range slices.Backward(lines) {
		id := idOf(line)
		if !l.cfg.Key.Authentic(line) || id.compare(upTo) > 0 {
			continue
		}
		if id.compare(above) <= 0 {
			break
		}
		records = append(records, &vipkvpb.Record{Body: line})
	}
	slices.Reverse(records)
	return records
}
