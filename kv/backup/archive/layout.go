package archive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// One archive may have objects of several formats.
const (
	// Format is the newest version that this binary reads. It writes that only for the detached parts that have spans, and for guardDay.
	Format = 8
	// detachedFormat is the version of other detached parts, and of the manifests that announce or await any.
	detachedFormat = 7
	// pairsFormat is the version of any other manifest with a paired cluster's tenants.
	pairsFormat = 6
	// annotationsFormat is the version of any other manifest with annotations.
	annotationsFormat = 5
	// timesFormat is the version of any other manifest with original times.
	timesFormat = 4
	// conversationsFormat is the version of any other manifest with conversations.
	conversationsFormat = 3
	// plainFormat is the version of all other objects that it writes.
	plainFormat = 2
)

// ErrDamaged marks an object whose content is not what was written.
var ErrDamaged = errors.New("the object is damaged")

// headerBytes is the length of the line that begins each object but the frames.
const headerBytes = len("vipkv-backup 2 \n") + 2*sha256.Size

// header returns a line with a format and the SHA-256 sum of body.
func header(format int, body []byte) []byte {
	return fmt.Appendf(nil, "vipkv-backup %d %x\n", format, sha256.Sum256(body))
}

func withHeader(body []byte) []byte { return append(header(plainFormat, body), body...) }

// checkHeader is the inverse of withHeader, for all formats so far.
func checkHeader(content []byte) (body []byte, err error) {
	line, body, _ := bytes.Cut(content, []byte("\n"))
	var format int
	if _, err := fmt.Sscanf(string(line), "vipkv-backup %d ", &format); err == nil && format > Format {
		return nil, fmt.Errorf("it has format %d, and this binary reads up to %d; use a newer vipkv", format, Format)
	}
	if format < 1 || !bytes.HasPrefix(content, header(format, body)) {
		return nil, fmt.Errorf("%w: its checksum does not match", ErrDamaged)
	}
	return body, nil
}

const (
	runsFolder      = "runs/"
	keysFolder      = "keys/"
	forgottenFolder = "forgotten/"
	prunedName      = "PRUNED"
)

// DomainText returns the id of a domain as commands print and take it.
func DomainText(domain uint64) string { return fmt.Sprintf("%016x", domain) }

func forgottenName(domain uint64) string { return forgottenFolder + DomainText(domain) }

// parseHex parses exactly 16 hexadecimal digits.
func parseHex(text string) (uint64, bool) {
	n, err := strconv.ParseUint(text, 16, 64)
	return n, err == nil && len(text) == 16 && text == strings.ToLower(text)
}

// runID returns the name of the run with a timestamp. Names sort by time.
func runID(to proto.Timestamp) string {
	return fmt.Sprintf("%s-%016x", time.UnixMilli(to.Physical()).UTC().Format("20060102T150405Z"), uint64(to))
}

// Clock formats a timestamp as --at takes it.
func Clock(ts proto.Timestamp) string {
	return time.UnixMilli(ts.Physical()).UTC().Format("2006-01-02T15:04:05.000Z")
}

// folder is the place of a run's objects. A job writes edition 0. Each later edition is a copy without some parts.
type folder struct {
	to      proto.Timestamp
	edition uint64
}

func (f folder) String() string {
	if f.edition == 0 {
		return runID(f.to)
	}
	return fmt.Sprintf("%s.%d", runID(f.to), f.edition)
}

func (f folder) manifest() string    { return runsFolder + f.String() + "/MANIFEST" }
func (f folder) object(i int) string { return fmt.Sprintf("%s%s/%06d.frames", runsFolder, f, i) }

func (f folder) compare(g folder) int {
	return cmp.Or(cmp.Compare(f.to, g.to), cmp.Compare(f.edition, g.edition))
}

// parseFolder is the inverse of folder.String.
func parseFolder(name string) (f folder, ok bool) {
	_, rest, _ := strings.Cut(name, "-")
	digits, edition, _ := strings.Cut(rest, ".")
	to, _ := parseHex(digits)
	f.to = proto.Timestamp(to)
	f.edition, _ = strconv.ParseUint(edition, 10, 64)
	return f, f.String() == name
}

// listing is the runs in the store at one time.
type listing struct {
	from    proto.Timestamp           // it lacks the earlier runs
	folders map[folder][]store.Object // also those without a manifest; each is ordered by name
	runs    [][]folder                // for each run, the oldest first: its editions with a manifest, the oldest first

	done, abandoned map[FullID]bool // the marks of detached parts
	// lookedUp has the parts that lookUpMarks has seen, with their intact marks. It is nil after listMarks.
	lookedUp map[FullID]*checkpoint
}

func (a *Archive) list(ctx context.Context) (*listing, error) {
	l, err := a.listFrom(ctx, 0)
	if err != nil {
		return nil, err
	}
	return l, a.listMarks(ctx, l)
}

// recently returns where a search for the newest run begins. A wrong clock only makes that search list more.
func recently() proto.Timestamp {
	return proto.MakeTimestamp(max(time.Now().Add(-25*time.Hour).UnixMilli(), 0), 0)
}

// objectsFrom lists a folder whose entries begin with the names of runs, from a timestamp on.
func (a *Archive) objectsFrom(ctx context.Context, folder string, from proto.Timestamp, enter func(string) bool) iter.Seq2[store.Object, error] {
	if from == 0 {
		return a.store.List(ctx, folder, enter)
	}
	return a.store.ListFrom(ctx, folder, runID(from), enter)
}

func isRun(name string) bool {
	_, ok := parseFolder(name)
	return ok
}

// listFrom leaves out the runs before a timestamp, and all marks.
func (a *Archive) listFrom(ctx context.Context, from proto.Timestamp) (*listing, error) {
	l := &listing{from: from, folders: map[folder][]store.Object{},
		done: map[FullID]bool{}, abandoned: map[FullID]bool{}, lookedUp: map[FullID]*checkpoint{}}
	for o, err := range a.objectsFrom(ctx, runsFolder, from, isRun) {
		if err != nil {
			return nil, err
		}
		if f, ok := parseFolder(path.Base(path.Dir(o.Name))); ok {
			l.folders[f] = append(l.folders[f], o)
		}
	}
	for _, f := range slices.SortedFunc(maps.Keys(l.folders), folder.compare) {
		slices.SortFunc(l.folders[f], func(a, b store.Object) int { return cmp.Compare(a.Name, b.Name) })
		if _, ok := l.find(f, f.manifest()); !ok {
			continue
		}
		if n := len(l.runs) - 1; n >= 0 && l.runs[n][0].to == f.to {
			l.runs[n] = append(l.runs[n], f)
		} else {
			l.runs = append(l.runs, []folder{f})
		}
	}
	return l, nil
}

func (l *listing) find(f folder, name string) (store.Object, bool) {
	i, ok := slices.BinarySearchFunc(l.folders[f], name, func(o store.Object, name string) int { return cmp.Compare(o.Name, name) })
	if !ok {
		return store.Object{}, false
	}
	return l.folders[f][i], true
}

// editions returns those of a run that is in l.runs.
func (l *listing) editions(to proto.Timestamp) []folder {
	i, _ := searchRuns(l.runs, to)
	return l.runs[i]
}

// searchRuns returns the index of the first run at or after a timestamp, and whether it has that timestamp.
func searchRuns(runs [][]folder, to proto.Timestamp) (int, bool) {
	return slices.BinarySearchFunc(runs, to, func(run []folder, to proto.Timestamp) int { return cmp.Compare(run[0].to, to) })
}

// complete reports whether all data objects of a run exist with their sizes.
func (l *listing) complete(r *Run) bool {
	for i, size := range r.Objects {
		if o, _ := l.find(r.folder(), r.folder().object(i)); o.Size != size {
			return false
		}
	}
	return true
}

// forgotten returns the domains that have the mark of Forget.
func (a *Archive) forgotten(ctx context.Context) (map[uint64]bool, error) {
	marked := map[uint64]bool{}
	for o, err := range a.store.List(ctx, forgottenFolder, nil) {
		if err != nil {
			return nil, err
		}
		if domain, ok := parseHex(path.Base(o.Name)); ok {
			marked[domain] = true
		}
	}
	return marked, nil
}
