package conformance

import "github.com/vipkv/vipkv/kv/client"

func conversationsInTransactions(t tenant) {
	ctx := t.Context()
	commit := func(tx client.Transaction) string {
		w, err := t.c.Commit(ctx, tx)
		if err != nil {
			return outcome(client.Sent{}, err)
		}
		return outcome(w.Sent[0], nil)
	}
	tx := client.Transaction{Mutations: []client.Mutation{{Key: []byte("paid")}}, Sends: []client.Send{{Stream: "room", User: "ada"}}}
	t.expect(commit(tx), "NotMember")
	id, err := t.c.NewRequestID(ctx)
	must(t, err)
	tx.RequestID = id
	tx.MemberChanges = []client.SetMembers{{Stream: "room", Changes: client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}}}}}
	t.expect(commit(tx), "seq=1")
	t.expect(commit(tx), "seq=1 duplicate")
	tx.Sends[0].User = "bob"
	t.expect(commit(tx), "RequestReused")
	tx.RequestID, tx.MemberChanges, tx.Sends[0].Options.KeepCursor = client.RequestID{}, nil, true
	t.expect(commit(tx), "seq=2")
	t.expect(t.members("room", ""), "[ada first=1 read=1; bob first=1]")
}
