package node

import "github.com/vipkv/vipkv/proto/version"

// AsFirstBinary returns cfg for a node that knows only the first cluster version.
func AsFirstBinary(cfg Config) Config {
	cfg.OlderBinary = version.First
	return cfg
}
