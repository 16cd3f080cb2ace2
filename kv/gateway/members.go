package gateway

import vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"

// Conversations is the service of that name. Like a Gateway, it must be registered so that its calls pass admission.
type Conversations struct {
	vipkvpb.UnimplementedConversationsServer
}
