// Package archive is the layout of backups in a store. docs/internals/formats.md describes its objects.
//
// A run has one timestamp, and a Part for each of its tenants. A Chain is a tenant's full part with the incremental parts
// that continue it; each moment of a chain can be restored. Tenants are told apart by the id of their encryption domain,
// because names can be reused and swapped. Only Verify with an Unlock function needs keys.
package archive

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/backup/store"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// objectBytes is the size at which a data object ends, and objectBytesMax the most that a reader accepts.
	objectBytes    = 16 << 20
	objectBytesMax = 64 << 20
	// requestsMax bounds the concurrent requests for small objects.
	requestsMax = 8

	prunedName = "PRUNED"
)

var runPattern = regexp.MustCompile(`^\d{8}T\d{6}Z-[0-9a-f]{16}$`)

func manifestName(run string) string      { return "runs/" + run + "/MANIFEST" }
func objectName(run string, i int) string { return fmt.Sprintf("runs/%s/%06d.frames", run, i) }
func keysName(domain uint64) string       { return fmt.Sprintf("keys/%016x", domain) }
func forgottenName(domain uint64) string  { return fmt.Sprintf("forgotten/%016x", domain) }

// Archive is the backups in one store. Safe for concurrent use.
type Archive struct {
	store store.Store

	mu     sync.Mutex
	recent map[string]*Manifest // the manifests that the latest call of Tips has used, by run
}

// New returns the archive in a store, which may be empty.
func New(s store.Store) *Archive { return &Archive{store: s} }

// String returns the destination.
func (a *Archive) String() string { return a.store.String() }

// listing is the content of the store at one time.
type listing struct {
	objects map[string]store.Object
	byRun   map[string][]store.Object // also of runs without a manifest
	runs    []string                  // those with a manifest, the oldest first
}

func (a *Archive) list(ctx context.Context) (*listing, error) {
	objects, err := a.store.List(ctx)
	if err != nil {
		return nil, err
	}
	l := &listing{objects: map[string]store.Object{}, byRun: map[string][]store.Object{}}
	for _, o := range objects {
		l.objects[o.Name] = o
		path := strings.Split(o.Name, "/")
		if len(path) != 3 || path[0] != "runs" || !runPattern.MatchString(path[1]) {
			continue
		}
		if l.byRun[path[1]] = append(l.byRun[path[1]], o); o.Name == manifestName(path[1]) {
			l.runs = append(l.runs, path[1])
		}
	}
	slices.Sort(l.runs)
	return l, nil
}

func (l *listing) has(name string) bool {
	_, ok := l.objects[name]
	return ok
}

// get returns the body of an object with a header.
func (a *Archive) get(ctx context.Context, name string) ([]byte, error) {
	content, err := a.store.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	body, err := checkHeader(content)
	return body, a.wrap(name, err)
}

func (a *Archive) wrap(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("read %s/%s: %w", a, name, err)
}

func (a *Archive) manifest(ctx context.Context, run string) (*Manifest, error) {
	body, err := a.get(ctx, manifestName(run))
	if err != nil {
		return nil, err
	}
	m, err := parseManifest(body)
	if err == nil && m.ID() != run {
		return nil, a.wrap(manifestName(run), fmt.Errorf("%w: it belongs to the run %s", ErrDamaged, m.ID()))
	}
	return m, a.wrap(manifestName(run), err)
}

// Frame returns a sealed frame, after it has checked its sum. Errors name the object.
func (a *Archive) Frame(ctx context.Context, p *Part, ref FrameRef) ([]byte, error) {
	name := objectName(p.Run.ID(), ref.Object)
	sealed, err := a.store.GetRange(ctx, name, ref.Offset, ref.Length)
	if err != nil {
		return nil, err
	}
	if sum := sha256.Sum256(sealed); !bytes.Equal(sum[:], ref.Sum) {
		return nil, a.wrap(name, fmt.Errorf("%w: the checksum of the frame at offset %d does not match", ErrDamaged, ref.Offset))
	}
	return sealed, nil
}

// Keys returns a tenant's wrapped keys, with all DEKs that its stored frames need.
func (a *Archive) Keys(ctx context.Context, domain uint64) (*internalpb.TenantKeys, error) {
	body, err := a.get(ctx, keysName(domain))
	if err != nil {
		return nil, err
	}
	keys := new(internalpb.TenantKeys)
	if gproto.Unmarshal(body, keys) != nil || keys.DomainId != domain {
		return nil, a.wrap(keysName(domain), fmt.Errorf("%w: it does not hold this tenant's keys", ErrDamaged))
	}
	return keys, nil
}
