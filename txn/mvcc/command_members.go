package mvcc

import (
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// parseMembers parses a request that serves the Conversations service. It passes other requests to parseTxn.
func (c *Command) parseMembers() error {
	switch r := c.Message.(type) {
	case *vipkvpb.SendRequest:
		return c.send(r)
	case *vipkvpb.MarkReadRequest:
		return c.markRead(r)
	case *vipkvpb.MarkThreadReadRequest:
		return c.markThreadRead(r)
	case *vipkvpb.SetStateRequest:
		return c.setState(r)
	case *vipkvpb.HistoryRequest:
		return c.history(r)
	case *vipkvpb.MembersRequest:
		return c.members(r)
	case *internalpb.InboxPartRequest:
		return c.inboxPart(r)
	case *internalpb.BadgesRequest:
		return c.badges(r)
	case *internalpb.FilterRequest:
		return c.filter(r)
	case *internalpb.RepliesRequest:
		return c.replies(r)
	case *internalpb.LoadRepliesRequest:
		return c.loadReplies(r)
	case *internalpb.IndexRequest:
		return c.index(r)
	case *internalpb.EditRequest:
		return c.edit(r)
	case *internalpb.EraseSenderRequest:
		return c.eraseSender(r)
	case *internalpb.DropIndexRequest:
		return c.dropIndex(r)
	case *internalpb.LoadIndexRequest:
		return c.loadIndex(r)
	case *internalpb.ImportRecordsRequest:
		return c.importRecords(r)
	case *internalpb.IndexSendersRequest:
		return c.indexSenders(r)
	}
	return c.parseTxn()
}
