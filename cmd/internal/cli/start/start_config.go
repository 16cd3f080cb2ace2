package start

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto/input"
)

// ReadConfig reads a node's configuration file into cfg. Fields that the file does not set keep their values.
func ReadConfig(file string, cfg *NodeConfig) error {
	b, err := input.ReadSmall(file)
	if err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	var keys map[string]yaml.Node
	if err = cli.StrictYAML(b, cfg); err == nil {
		err = yaml.Unmarshal(b, &keys)
	}
	if err != nil {
		return cli.Usagef("vipkv start --help lists the keys; settings belong under set", "configuration %s: %w", file, err)
	}
	cfg.Places = make(map[string]string)
	place := func(key string, line int) string {
		return fmt.Sprintf("configuration %s: line %d: %s", file, line, key)
	}
	for key, value := range keys {
		cfg.Places[key] = place(key, value.Line)
	}
	for pair := range slices.Chunk(keys["set"].Content, 2) {
		cfg.Places["set "+pair[0].Value] = place("set", pair[0].Line)
	}
	return nil
}

// origin says where the value of a key comes from, for an error message: the file and the line, or else the flag.
func (c *NodeConfig) origin(key string) string {
	flag, _, _ := strings.Cut(key, " ")
	return cmp.Or(c.Places[key], "--"+flag)
}

// ExpandPaths applies cli.ExpandPath to the configuration's paths.
func (c *NodeConfig) ExpandPaths() error {
	paths := map[string]*string{
		"data": &c.Data, "keyfile": &c.Keyfile, "identity": &c.Identity, "admin-credential-out": &c.AdminCredentialOut,
		"key-services": &c.KeyServices,
	}
	for _, key := range slices.Sorted(maps.Keys(paths)) {
		path, err := cli.ExpandPath(*paths[key])
		if err != nil {
			return cli.Usagef("", "%s: %w", c.origin(key), err)
		}
		*paths[key] = path
	}
	return nil
}

// checkSettings fails if a setting is unknown or has a wrong value.
func (c *NodeConfig) checkSettings() error {
	tunables := node.DefaultTunables()
	for _, name := range slices.Sorted(maps.Keys(c.Set)) {
		if err := tunables.Set(name, c.Set[name]); err != nil {
			return cli.Usagef("", "%s: %w", c.origin("set "+name), err)
		}
	}
	return nil
}

// resolveJoinToken replaces @FILE in c.JoinToken by the token. An empty token is an error if the operator meant to give
// one, unless the node has joined already. hasFlag is true if --join-token is on the command line.
func (c *NodeConfig) resolveJoinToken(hasFlag bool) (err error) {
	given := c.JoinToken
	if c.JoinToken, err = cli.TokenArgument(given); err != nil {
		return fmt.Errorf("%s: %w", c.origin("join-token"), err)
	}
	if c.JoinToken != "" || (given == "" && (!hasFlag || len(c.Join) == 0 || c.Init)) {
		return nil
	}
	member, err := c.IdentityDir().Member()
	if err != nil || member != nil {
		return err
	}
	return cli.Usagef("vipkv node join-token create prints a token", "%s: %s is empty",
		c.origin("join-token"), cmp.Or(strings.TrimPrefix(given, "@"), "the token"))
}

func (c *NodeConfig) IdentityDir() identity.Dir {
	if c.Identity != "" {
		return identity.Dir(c.Identity)
	}
	return identity.DirFor(c.Data)
}
