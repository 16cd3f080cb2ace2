package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto/input"
)

// readConfig reads a node's configuration file into cfg. Fields that the file does not set keep their values.
func readConfig(file string, cfg *nodeConfig) error {
	b, err := input.ReadSmall(file)
	if err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	var keys map[string]yaml.Node
	if err = strictYAML(b, cfg); err == nil {
		err = yaml.Unmarshal(b, &keys)
	}
	if err != nil {
		return usagef("vipkv start --help lists the keys; settings belong under set", "configuration %s: %w", file, err)
	}
	cfg.places = make(map[string]string)
	place := func(key string, line int) string {
		return fmt.Sprintf("configuration %s: line %d: %s", file, line, key)
	}
	for key, value := range keys {
		cfg.places[key] = place(key, value.Line)
	}
	for pair := range slices.Chunk(keys["set"].Content, 2) {
		cfg.places["set "+pair[0].Value] = place("set", pair[0].Line)
	}
	return nil
}

// origin says where the value of a key comes from, for an error message: the file and the line, or else the flag.
func (c *nodeConfig) origin(key string) string {
	flag, _, _ := strings.Cut(key, " ")
	return cmp.Or(c.places[key], "--"+flag)
}

// expandPaths applies expandPath to the configuration's paths.
func (c *nodeConfig) expandPaths() error {
	paths := map[string]*string{
		"data": &c.Data, "keyfile": &c.Keyfile, "identity": &c.Identity, "admin-credential-out": &c.AdminCredentialOut,
		"key-services": &c.KeyServices,
	}
	for _, key := range slices.Sorted(maps.Keys(paths)) {
		path, err := expandPath(*paths[key])
		if err != nil {
			return usagef("", "%s: %w", c.origin(key), err)
		}
		*paths[key] = path
	}
	return nil
}

// checkSettings fails if a setting is unknown or has a wrong value.
func (c *nodeConfig) checkSettings() error {
	tunables := node.DefaultTunables()
	for _, name := range slices.Sorted(maps.Keys(c.Set)) {
		if err := tunables.Set(name, c.Set[name]); err != nil {
			return usagef("", "%s: %w", c.origin("set "+name), err)
		}
	}
	return nil
}

// resolveJoinToken replaces @FILE in c.JoinToken by the token. An empty token is an error if the operator meant to give
// one, unless the node has joined already. hasFlag is true if --join-token is on the command line.
func (c *nodeConfig) resolveJoinToken(hasFlag bool) (err error) {
	given := c.JoinToken
	if c.JoinToken, err = tokenArgument(given); err != nil {
		return fmt.Errorf("%s: %w", c.origin("join-token"), err)
	}
	if c.JoinToken != "" || (given == "" && (!hasFlag || len(c.Join) == 0 || c.Init)) {
		return nil
	}
	member, err := c.identityDir().Member()
	if err != nil || member != nil {
		return err
	}
	return usagef("vipkv node join-token create prints a token", "%s: %s is empty",
		c.origin("join-token"), cmp.Or(strings.TrimPrefix(given, "@"), "the token"))
}

func (c *nodeConfig) identityDir() identity.Dir {
	if c.Identity != "" {
		return identity.Dir(c.Identity)
	}
	return identity.DirFor(c.Data)
}
