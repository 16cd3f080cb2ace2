package member

import "github.com/vipkv/vipkv/proto/version"

// Version returns the cluster's version as this node knows it. It is a version.Source.
func (m *Member) Version() version.Version { return version.Newest }
