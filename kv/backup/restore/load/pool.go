package load

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"github.com/vipkv/vipkv/kv/backup/fanout"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	// MemoryBytesMin holds the largest span beside the readers' part.
	MemoryBytesMin = 64 << 20

	memoryBytesPerNode    = 96 << 20
	defaultMemoryBytesMax = 1 << 30
	defaultSpanBytes      = 8 << 20
	// nodeBytes bounds the cost of the calls in flight to one node. Once they are decoded, they must still leave room in the 8 MiB
	// that a node has for the requests of administrators.
	nodeBytes = 3 << 20
	// passedNodesMax bounds the search for a node with room.
	passedNodesMax = 8
)

// Config configures a Pool. The zero value has the defaults.
type Config struct {
	// MemoryBytes bounds the rows that all loads hold. Default: 96 MiB for each live node, and at most 1 GiB.
	MemoryBytes int
	// DefaultBytesMax, if set, lowers the default of MemoryBytes.
	DefaultBytesMax int
	// SpanBytes is the size of a tenant's first spans (see spanBytes). Default: 8 MiB. A repeated load skips only the spans of
	// an attempt with the same size.
	SpanBytes int
}

func (c Config) memoryBytes(nodes int) int {
	most := max(cmp.Or(c.DefaultBytesMax, defaultMemoryBytesMax), MemoryBytesMin)
	return cmp.Or(c.MemoryBytes, min(nodes*memoryBytesPerNode, defaultMemoryBytesMax, most))
}

// Pool is the memory and the nodes that the loads of one command share. It is safe for concurrent use.
type Pool struct {
	cfg   Config
	admin *client.Admin
	nodes *fanout.Nodes
	// A reader holds its memory while it waits for that of a span, so each has its own part of the budget.
	readers, spans ranked
	fills          ranked // counts the spans that are being sent
	comparisons    ranked // counts those whose replicas are being compared
	turn           atomic.Uint32
	sentBytes      atomic.Uint64 // the cost of all loads' requests, with those of earlier attempts; see LoadRequest.total_bytes

	mu    sync.Mutex
	lanes map[string]*ranked // the calls in flight, by the node's address; "": to the client's endpoints
}

// NewPool returns a pool for the present size of a cluster.
func NewPool(ctx context.Context, admin *client.Admin, cfg Config) *Pool {
	p := &Pool{admin: admin, nodes: fanout.New(admin), lanes: map[string]*ranked{}}
	nodes := max(len(p.nodes.Live(ctx)), 1)
	p.cfg = Config{MemoryBytes: cfg.memoryBytes(nodes),
		SpanBytes: cmp.Or(cfg.SpanBytes, defaultSpanBytes)}
	p.readers.capacity, p.spans.capacity, p.fills.capacity = p.cfg.MemoryBytes/3, p.cfg.MemoryBytes/3*2, nodes+1
	p.comparisons.capacity = p.fills.capacity
	return p
}

// MemoryBytes returns the budget.
func (p *Pool) MemoryBytes() int { return p.cfg.MemoryBytes }

// Width returns the number of ranges that are filled at a time.
func (p *Pool) Width() int { return p.fills.capacity }

// ReserveReader waits until the budget has room for the source of a load. One that is too large gets all room for readers.
func (p *Pool) ReserveReader(ctx context.Context, bytes int) (release func(), err error) {
	c, err := p.readers.acquire(ctx, 0, bytes)
	return c.release, err
}

// Share is one load's access to a Pool.
type Share struct {
	Pool *Pool
	// Rank orders the loads that wait for memory or for a node. The lowest goes first.
	Rank int
	// Require has the labels of the nodes that may see the tenant's rows.
	Require map[string]string
}

// OnAnyNode runs a call with a request of the given size on the next node in turn, once that node has room for it.
//
// Frames are used in their order. One that waited behind the rows of a span would keep the next span from being read, and the load
// would fill one range at a time. So the call passes over busy nodes, and goes ahead of its load's rows.
func (s Share) OnAnyNode(ctx context.Context, bytes int, call func(context.Context) error) error {
	return s.onNodeWithRoom(ctx, func() string { return s.Pool.reached(s.nextNode(ctx)) }, bytes, call)
}

func (s Share) onNodeWithRoom(ctx context.Context, next func() string, bytes int, call func(context.Context) error) error {
	address := next()
	for passed := 1; passed < min(s.Pool.Width(), passedNodesMax) && !s.Pool.lane(address).hasRoom(bytes); passed++ {
		address = next()
	}
	s.Rank--
	return s.onNode(ctx, address, bytes, call)
}

func (s Share) nextNode(ctx context.Context) string {
	return s.Pool.nodes.Pick(ctx, s.Pool.turn.Add(1), s.Require)
}

// reached returns a node's address, or "" if calls for that node go to the client's endpoints.
func (p *Pool) reached(address string) string {
	if !p.admin.Connected(address) {
		return ""
	}
	return address
}

// onNode runs a call once there is room at an address from Pool.reached.
func (s Share) onNode(ctx context.Context, address string, bytes int, call func(context.Context) error) error {
	room, err := s.Pool.lane(address).acquire(ctx, s.Rank, bytes)
	if err != nil {
		return err
	}
	defer room.release()
	return call(client.PreferNode(ctx, address))
}

// Uses reports whether the pool calls its nodes through admin.
func (p *Pool) Uses(admin *client.Admin) bool { return p.admin == admin }

func (p *Pool) lane(address string) *ranked {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lanes[address] == nil {
		p.lanes[address] = &ranked{capacity: nodeBytes}
	}
	return p.lanes[address]
}
