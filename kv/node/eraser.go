package node

import (
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
)

// eraseAfter is how long a tenant's data stays after its deletion has begun. The delay must outlast the tenant's last
// possible write. A node that is cut off from the system range does not learn of the deletion, and accepts the tenant's
// calls for up to tenant.DefaultGrace. Each of these calls lasts at most requestTimeMax.
const eraseAfter = tenant.DefaultGrace + requestTimeMax + eraseMargin

// eraseMargin allows for calls that are slow to end after their deadline.
const eraseMargin = 30 * time.Second

// newEraser returns the worker that erases the data of deleted tenants while this node leads the system range.
func (n *Node) newEraser() *tenant.Eraser {
	return tenant.NewEraser(tenant.EraserConfig{KV: n.member.SystemKV(),
		Data: n.member.SystemKV(), ForgetKeys: n.keyring.Forget, DrainDelay: eraseAfter,
		Logger: n.log, IsLeader: n.member.LeadsSystemRange})
}
