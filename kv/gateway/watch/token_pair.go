package watch

import "github.com/vipkv/vipkv/proto"

// clusterOf returns the id of the cluster in a tenant's tokens.
func (h *Hub) clusterOf(t proto.TenantID) []byte {
	if h.cfg.ClusterOf != nil {
		if id := h.cfg.ClusterOf(t); id != nil {
			return id
		}
	}
	return h.cfg.ClusterID
}

// Restamp returns a token with the same position and another cluster's id; see Config.ClusterOf. It returns nil unless the
// token has the domain and the id from.
func Restamp(token []byte, domain uint64, from, to []byte) []byte {
	old, next := newTokenHeader(from, domain, target{}), newTokenHeader(to, domain, target{})
	d, err := decodeToken(token)
	if err != nil || old.checkOrigin(&d.header) != nil {
		return nil
	}
	copy(d.header[:tokenTarget], next[:])
	return d.header.token(d.cursor, d.seen...)
}

// IssuedBefore reports whether a token is valid, and lies before all changes from a timestamp on.
func IssuedBefore(token []byte, at proto.Timestamp) bool {
	d, err := decodeToken(token)
	return err == nil && d.cursor.horizon() < at
}
