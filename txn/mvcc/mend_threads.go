package mvcc

// A recovery may leave a stream with replies that are newer than its tail. Their roots are sealed, and a recovery has no keys. So each
// block before them gets a row that covers all its possible replies (I18).

// lacksReplyRows reports whether the stream has labelled records that its tail may not know.
func (b *BrokenStream) lacksReplyRows() bool { return b.rows.labelled > max(b.rows.head.last, b.Floor) }

// mendReplyRows calls set with the key and the value of each row, if the stream lacks them. The old rows must have been removed.
func (b *BrokenStream) mendReplyRows(h header, set func(key, value []byte) error) error {
	if !b.lacksReplyRows() {
		return nil
	}
	end := b.rows.labelled - b.rows.labelled%replyStepRecords + replyStepRecords
	for block := blockOf(b.Floor); block < b.rows.labelled; block += replyBlockRecords {
		if err := set(b.rows.keys.replies(block), appendReplySpans(h.append(nil), block, []seqSpan{{block, end}})); err != nil {
			return err
		}
	}
	return nil
}
