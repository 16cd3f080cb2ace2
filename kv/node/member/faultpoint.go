package member

import (
	"github.com/vipkv/vipkv/proto/fault/point"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// hitAnswerPoint lets a test kill the process after a command has been executed and before its answer is sent.
// The first call of a credential also makes the audit log append, so the internal tenant's commands do not count.
func hitAnswerPoint(cmd *mvcc.Command) {
	if cmd.Tenant == keys.InternalTenant {
		return
	}
	switch cmd.Message.(type) {
	case *vipkvpb.PutRequest:
		point.Hit(point.AnswerPut)
	case *vipkvpb.AppendRequest:
		point.Hit(point.AnswerAppend)
	}
}
