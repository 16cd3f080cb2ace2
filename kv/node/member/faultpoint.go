package member

import (
	"github.com/vipkv/vipkv/proto/fault/point"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// hitAnswerPoint lets a test kill the process after a command has been executed and before its answer is sent.
func hitAnswerPoint(cmd *mvcc.Command) {
	switch cmd.Message.(type) {
	case *vipkvpb.PutRequest:
		point.Hit(point.AnswerPut)
	case *vipkvpb.AppendRequest:
		point.Hit(point.AnswerAppend)
	}
}
