package archive

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Format is the version of the archives that this binary writes, and the newest that it reads.
const Format = 1

// ErrDamaged marks an object whose content is not what was written.
var ErrDamaged = errors.New("the object is damaged")

// Manifest describes a run. It holds no key, value or name of a stream.
type Manifest struct {
	Cluster string          `json:"cluster"`
	To      proto.Timestamp `json:"to,string"`
	Objects []int64         `json:"objects"` // the size of each data object
	Parts   []*Part         `json:"tenants"` // a tenant may have two: the end of a chain, and then the start of the next
}

// Part is one tenant's share of a run: the versions in (From, To], or the state at To if From is 0.
type Part struct {
	Run    *Manifest       `json:"-"`
	Name   string          `json:"name"`
	ID     uint32          `json:"id"`
	Domain uint64          `json:"domain,string"`
	From   proto.Timestamp `json:"from,string"`
	To     proto.Timestamp `json:"-"`
	Rows   uint64          `json:"rows"`
	// Since is when the tenant's history began: at the end of its restore, or when it took another's place and name.
	Since proto.Timestamp `json:"since,string,omitempty"`
	// OldestKey is the id of the oldest data key that the tenant had while the part was read; 0: unknown.
	OldestKey uint32 `json:"oldest_key,omitempty"`
	// KeysSum is the SHA-256 sum of the tenant's wrapped keys in the cluster. While it stays the same, so does keys/DOMAIN.
	KeysSum []byte     `json:"keys_sha256"`
	Frames  []FrameRef `json:"frames"` // ordered by section and index
}

// FrameRef says where a frame lies.
type FrameRef struct {
	Section vipkvpb.BackupSection `json:"section"`
	Object  int                   `json:"object"` // index in Manifest.Objects
	Offset  int64                 `json:"offset"`
	Length  int64                 `json:"length"`
	Sum     []byte                `json:"sha256"`
}

// Section returns the frames of a section. A frame's index is its place in the result.
func (p *Part) Section(s vipkvpb.BackupSection) (refs []FrameRef) {
	for _, ref := range p.Frames {
		if ref.Section == s {
			refs = append(refs, ref)
		}
	}
	return refs
}

// before reports whether the part precedes the chains that begin at or after a timestamp.
func (p *Part) before(first proto.Timestamp) bool {
	return p.To < first || p.To == first && p.From != 0
}

// Bytes returns the size of the part's frames.
func (p *Part) Bytes() (n int64) {
	for _, ref := range p.Frames {
		n += ref.Length
	}
	return n
}

// ID returns the name of the run.
func (m *Manifest) ID() string { return runID(m.To) }

// runID returns the name of the run with a timestamp. Names sort by time.
func runID(to proto.Timestamp) string {
	return fmt.Sprintf("%s-%016x", time.UnixMilli(to.Physical()).UTC().Format("20060102T150405Z"), uint64(to))
}

// Clock formats a timestamp as --at takes it.
func Clock(ts proto.Timestamp) string {
	return time.UnixMilli(ts.Physical()).UTC().Format("2006-01-02T15:04:05.000Z")
}

// withHeader puts a line with the format and the SHA-256 sum of body before body.
func withHeader(body []byte) []byte {
	return append(fmt.Appendf(nil, "vipkv-backup %d %x\n", Format, sha256.Sum256(body)), body...)
}

// checkHeader is the inverse of withHeader.
func checkHeader(content []byte) (body []byte, err error) {
	line, body, _ := bytes.Cut(content, []byte("\n"))
	var format int
	if _, err := fmt.Sscanf(string(line), "vipkv-backup %d ", &format); err == nil && format > Format {
		return nil, fmt.Errorf("it has format %d, and this binary reads up to %d; use a newer vipkv", format, Format)
	}
	if !bytes.Equal(withHeader(body), content) {
		return nil, fmt.Errorf("%w: its checksum does not match", ErrDamaged)
	}
	return body, nil
}

func parseManifest(body []byte) (*Manifest, error) {
	m := new(Manifest)
	if err := json.Unmarshal(body, m); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	for _, p := range m.Parts {
		if p == nil || p.From >= m.To || len(p.Section(frame.Description)) != 1 {
			return nil, fmt.Errorf("%w: a tenant has no interval or no description", ErrDamaged)
		}
		p.Run, p.To = m, m.To
		for _, f := range p.Frames {
			if f.Object < 0 || f.Object >= len(m.Objects) || m.Objects[f.Object] > objectBytesMax || m.Objects[f.Object] < 0 ||
				f.Offset < 0 || f.Length <= 0 || f.Length > m.Objects[f.Object]-f.Offset {
				return nil, fmt.Errorf("%w: a frame of %q lies outside its object", ErrDamaged, p.Name)
			}
		}
	}
	return m, nil
}
