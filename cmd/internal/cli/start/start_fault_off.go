//go:build !chaos

package start

import "github.com/vipkv/vipkv/kv/node"

// injectFaults does nothing, because this build lacks the tag chaos.
func injectFaults(*node.Config) error { return nil }
