package start

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/activity/monitor/otlp"
	"github.com/vipkv/vipkv/kv/gateway/httpapi"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/input"
)

// NodeConfig is the configuration of a node. Flags override the file, and the file overrides the defaults.
type NodeConfig struct {
	Data        string `yaml:"data"`         // the data directory
	Keyfile     string `yaml:"keyfile"`      // file with the root keys; must be outside of Data
	KeyServices string `yaml:"key-services"` // file that describes the Vaults
	// Identity is the directory for the node's private key and its record of cluster membership. Default: Data with the
	// suffix .identity.
	Identity string `yaml:"identity"`

	Listen     string `yaml:"listen"`      // for clients; port 0: any free port
	ListenPeer string `yaml:"listen-peer"` // for nodes
	ListenHTTP string `yaml:"listen-http"` // /metrics, /healthz, /readyz, /votez
	ListenAPI  string `yaml:"listen-api"`  // for clients that use HTTP/JSON; empty: off

	CORSOrigins cli.StringList `yaml:"cors-origin"` // of the web pages that may call ListenAPI

	OTLPEndpoint string `yaml:"otlp-endpoint"` // the OpenTelemetry collector; empty: none

	// Addresses at which others reach the node. Default: the listen addresses. For a listener on all interfaces, the
	// machine's host name is used.
	Advertise     string `yaml:"advertise"`
	AdvertisePeer string `yaml:"advertise-peer"`
	AdvertiseHTTP string `yaml:"advertise-http"`

	// The next fields say how a new node becomes part of a cluster. If neither Init nor Join is set, the node waits for
	// vipkv cluster init or vipkv node join.
	Init      bool           `yaml:"-"`          // create a cluster; available only as a flag
	Join      cli.StringList `yaml:"join"`       // join a cluster: peer addresses of some of its nodes
	JoinToken string         `yaml:"join-token"` // token for Join, or @FILE to read it from

	Locality cli.LabelMap `yaml:"locality"` // zone=a, rack=3, ...

	Names     cli.StringList `yaml:"names"`     // more hosts and addresses by which clients reach the node
	Plaintext bool           `yaml:"plaintext"` // no TLS for clients; loopback only

	InsecurePlaintext bool `yaml:"insecure-plaintext"` // an earlier name of Plaintext

	AdminCredentialOut string `yaml:"admin-credential-out"` // file for a new cluster's admin credential, mode 0600
	LogLevel           string `yaml:"log-level"`            // debug, info, warn, error

	// Set holds the node's settings (--set), by name. An unknown name is an error.
	Set map[string]string `yaml:"set"`

	Places map[string]string `yaml:"-"` // file and line of each key that the file decides; "set NAME" for a setting
	Logger *slog.Logger      `yaml:"-"`

	version         string // of the program
	logLinesDropped func() uint64
}

const startHelp = `Runs a node until it gets SIGINT or SIGTERM. A second signal ends it at once.

If the node already belongs to a cluster, it continues with its data. A new node must either
create a cluster or join one. Give --init to create one, or --join and --join-token to join one.
Without these flags, the node waits until you run vipkv cluster init or vipkv node join on its
machine. --init has no effect on a node that has ever belonged to a cluster, even if its data
directory is empty. So a node whose data disk is not mounted does not create a second cluster
by accident.

All flags except --init can also be given in a YAML file (--config), with their names as keys.
In the file, join, names and cors-origin are lists, and locality and set are maps. All but set may
also be written as in the flag. A flag on the command line overrides the file. An unknown key is
an error.

Clients connect with TLS. The node's certificate is valid for the addresses at which it listens,
for those that it advertises, and for the machine's name. If clients use other names, add them
with --names.`

const CorsOriginUsage = "origin of web pages that may call the HTTP API, such as https://app.example.com, or *; can be repeated (default: none)"

func newStart(a *cli.App) *cobra.Command { return NewStartWith(a, RunNode) }

// NewStartWith builds a command that reads a node's configuration, and passes it to run.
func NewStartWith(a *cli.App, run func(context.Context, NodeConfig) error) *cobra.Command {
	var file string
	var set []string
	flags := NodeConfig{Locality: map[string]string{}}
	c := &cobra.Command{
		Use: "start", Short: "Run a node", Long: startHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			cfg := DefaultNodeConfig()
			if file != "" {
				if err := ReadConfig(file, &cfg); err != nil {
					return err
				}
			}
			settings, err := ParsePairs("set", set)
			if err != nil {
				return err
			}
			flags.Set, flags.Plaintext = settings, a.Plaintext
			OverrideConfig(&cfg, &flags, c.Flags().Changed)
			if err := cfg.Validate(); err != nil {
				return err
			}
			level, err := cfg.level()
			if err != nil {
				return err
			}
			if err := cfg.ExpandPaths(); err != nil {
				return err
			}
			if err := cfg.resolveJoinToken(c.Flags().Changed("join-token")); err != nil {
				return err
			}
			cfg.version = a.Version
			cfg.logLinesDropped = queueOutput(a).Dropped
			cfg.Logger = slog.New(slog.NewTextHandler(a.Err, &slog.HandlerOptions{Level: level}))
			return run(c.Context(), cfg)
		},
	}
	f := c.Flags()
	f.StringVar(&file, "config", "", "YAML file with these flags as keys")
	f.StringVar(&flags.Data, "data", "", "directory for the node's data")
	f.StringVar(&flags.Keyfile, "keyfile", "",
		"file with the cluster's root keys, outside of --data (see vipkv keyfile)")
	f.StringVar(&flags.KeyServices, "key-services", "", cli.KeyServicesUsage)
	f.StringVar(&flags.Listen, "listen", "", "address for clients (default "+cli.DefaultListen+")")
	f.StringVar(&flags.ListenPeer, "listen-peer", "",
		"address for other nodes (default "+cli.DefaultListenPeer+")")
	f.StringVar(&flags.OTLPEndpoint, "otlp-endpoint", "",
		"URL of an OpenTelemetry collector (OTLP/HTTP) for the traces of sampled calls (default: none)")
	f.StringVar(&flags.ListenHTTP, "listen-http", "",
		"address for /metrics, /healthz, /readyz and /votez (default "+cli.DefaultListenHTTP+")")
	f.StringVar(&flags.ListenAPI, "listen-api", "",
		"address for clients that use HTTP/JSON, with the TLS of --listen (default: none)")
	f.StringSliceVar((*[]string)(&flags.CORSOrigins), "cors-origin", nil, CorsOriginUsage)
	f.StringVar(&flags.Advertise, "advertise", "",
		"address at which clients reach the node (default --listen)")
	f.StringVar(&flags.AdvertisePeer, "advertise-peer", "",
		"address at which other nodes reach the node (default --listen-peer)")
	f.StringVar(&flags.AdvertiseHTTP, "advertise-http", "",
		"HTTP address that vipkv status shows for the node (default --listen-http)")
	f.StringVar(&flags.Identity, "identity", "",
		"directory for the node's private key and membership (default: DATA.identity)")
	f.BoolVar(&flags.Init, "init", false, "create a cluster, unless this node already belongs to one")
	f.StringSliceVar((*[]string)(&flags.Join), "join", nil,
		"address of at least one node of the cluster to join (its --listen-peer)")
	f.StringVar(&flags.JoinToken, "join-token", "",
		"token from vipkv node join-token create, or @FILE that contains it")
	f.StringSliceVar((*[]string)(&flags.Names), "names", nil,
		"other host names and IP addresses at which clients reach the node, for its certificate")
	f.StringToStringVar((*map[string]string)(&flags.Locality), "locality", nil,
		"region, zone, rack and host of the node, such as zone=a,rack=3, to keep replicas apart")
	f.StringVar(&flags.AdminCredentialOut, "admin-credential-out", "",
		"file for the admin credential, if this node creates a cluster")
	f.StringVar(&flags.LogLevel, "log-level", "", "debug, info, warn or error (default info)")
	f.StringArrayVar(&set, "set", nil,
		"a setting, KEY=VALUE; can be repeated (overrides vipkv config set on this node; docs/reference/settings.md lists all)")
	return c
}

func DefaultNodeConfig() NodeConfig {
	return NodeConfig{
		Listen: cli.DefaultListen, ListenPeer: cli.DefaultListenPeer, ListenHTTP: cli.DefaultListenHTTP, LogLevel: "info",
		Locality: map[string]string{}, Set: map[string]string{},
	}
}

// OverrideConfig copies the values given on the command line from flags to cfg. IsSet reports whether the named flag
// was on the command line.
func OverrideConfig(cfg, flags *NodeConfig, isSet func(string) bool) {
	for name, dstSrc := range map[string][2]*string{
		"data": {&cfg.Data, &flags.Data}, "keyfile": {&cfg.Keyfile, &flags.Keyfile},
		"key-services": {&cfg.KeyServices, &flags.KeyServices},
		"identity":     {&cfg.Identity, &flags.Identity}, "join-token": {&cfg.JoinToken, &flags.JoinToken},
		"listen": {&cfg.Listen, &flags.Listen}, "listen-peer": {&cfg.ListenPeer, &flags.ListenPeer},
		"listen-http": {&cfg.ListenHTTP, &flags.ListenHTTP}, "advertise": {&cfg.Advertise, &flags.Advertise},
		"listen-api":           {&cfg.ListenAPI, &flags.ListenAPI},
		"otlp-endpoint":        {&cfg.OTLPEndpoint, &flags.OTLPEndpoint},
		"advertise-peer":       {&cfg.AdvertisePeer, &flags.AdvertisePeer},
		"advertise-http":       {&cfg.AdvertiseHTTP, &flags.AdvertiseHTTP},
		"admin-credential-out": {&cfg.AdminCredentialOut, &flags.AdminCredentialOut},
		"log-level":            {&cfg.LogLevel, &flags.LogLevel},
	} {
		if isSet(name) {
			*dstSrc[0] = *dstSrc[1]
		}
	}
	if isSet("join") {
		cfg.Join = input.List(flags.Join)
	}
	if isSet("init") {
		cfg.Init = flags.Init
	}
	if isSet("locality") {
		cfg.Locality = flags.Locality
	}
	if isSet("cors-origin") {
		cfg.CORSOrigins = input.List(flags.CORSOrigins)
	}
	if isSet("names") {
		cfg.Names = input.List(flags.Names)
	}
	cfg.Plaintext = cfg.Plaintext || cfg.InsecurePlaintext
	if isSet("plaintext") {
		cfg.Plaintext = flags.Plaintext
	}
	if cfg.Set == nil {
		cfg.Set = map[string]string{}
	}
	for k, v := range flags.Set {
		cfg.Set[k] = v
		delete(cfg.Places, "set "+k)
	}
	maps.DeleteFunc(cfg.Places, func(key, _ string) bool { return isSet(key) })
}

// Validate checks the configuration without touching the disk or the network.
func (c *NodeConfig) Validate() error {
	if c.Data == "" {
		return cli.Usagef("vipkv start --data DIR --keyfile FILE", "--data is missing")
	}
	if c.Keyfile == "" {
		return cli.Usagef("create a keyfile: vipkv keyfile create FILE", "--keyfile is missing")
	}
	for _, addr := range c.Addresses() {
		if _, _, err := net.SplitHostPort(addr.Value); err != nil {
			return cli.Usagef("host:port", "%s: %q is not an address", c.origin(addr.Flag), addr.Value)
		}
	}
	for _, j := range c.Join {
		if _, _, err := net.SplitHostPort(j); err != nil {
			return cli.Usagef("host:port of a node's --listen-peer", "%s: %q is not an address", c.origin("join"), j)
		}
	}
	if _, err := otlp.ParseEndpoint(c.OTLPEndpoint); c.OTLPEndpoint != "" && err != nil {
		return cli.Usagef("leave it out to export nothing", "%s %v", c.origin("otlp-endpoint"), err)
	}
	if _, err := ParseOrigins(c.origin("cors-origin"), c.CORSOrigins); err != nil {
		return err
	}
	if len(c.CORSOrigins) > 0 && c.ListenAPI == "" {
		return cli.Usagef("add --listen-api HOST:PORT", "%s is for the HTTP API, which is off", c.origin("cors-origin"))
	}
	if c.Init && c.JoinToken != "" {
		return cli.Usagef("", "--init makes a new cluster and --join-token joins one: give one of them")
	}
	for _, n := range c.Names {
		if !node.ValidName(n) {
			return cli.Usagef("kv.example.net,192.0.2.7",
				"%s: %q is neither an IP address nor a DNS name", c.origin("names"), n)
		}
	}
	for _, addr := range []string{c.Listen, c.ListenAPI, c.Advertise} {
		if c.Plaintext && addr != "" && !node.Loopback(addr) {
			return cli.Usagef("leave --plaintext out: TLS needs no configuration",
				"%s is not a loopback address: --plaintext is for clients on this machine only", addr)
		}
	}
	return c.checkSettings()
}

// ParseOrigins checks the values of --cors-origin. place says where they were given.
func ParseOrigins(place string, texts []string) (httpapi.Origins, error) {
	origins, err := httpapi.ParseOrigins(texts)
	if err != nil {
		return nil, cli.Usagef("https://app.example.com,http://localhost:5173", "%s: %v", place, err)
	}
	return origins, nil
}

// flagAddress is an address, together with the name of the flag that sets it.
type flagAddress struct{ Flag, Value string }

func (c *NodeConfig) Addresses() []flagAddress {
	out := []flagAddress{
		{"listen", c.Listen}, {"listen-peer", c.ListenPeer}, {"listen-http", c.ListenHTTP},
	}
	for _, a := range []flagAddress{
		{"advertise", c.Advertise}, {"advertise-peer", c.AdvertisePeer}, {"advertise-http", c.AdvertiseHTTP},
		{"listen-api", c.ListenAPI},
	} {
		if a.Value != "" {
			out = append(out, a)
		}
	}
	return out
}

func (c *NodeConfig) level() (slog.Level, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.LogLevel)); err != nil {
		return 0, cli.Usagef("debug, info, warn or error", "%s: unknown level %q", c.origin("log-level"), c.LogLevel)
	}
	return level, nil
}

// ParsePairs turns KEY=VALUE arguments into a map. flag is the name of their flag, for error messages.
func ParsePairs(flag string, args []string) (map[string]string, error) {
	out := make(map[string]string, len(args))
	for _, a := range args {
		k, v, ok := strings.Cut(a, "=")
		if !ok || k == "" {
			return nil, cli.Usagef("KEY=VALUE", "--%s: %q is not KEY=VALUE", flag, a)
		}
		if _, twice := out[k]; twice {
			return nil, cli.Usagef("", "--%s: %s is given twice", flag, k)
		}
		out[k] = v
	}
	return out, nil
}
