package proto

// StubTime returns the time of the append that a recovery gives to the stubs of lost records: the end of the millisecond
// of the record before them.
func StubTime(before Timestamp) Timestamp { return MakeTimestamp(before.Physical()+1, 0) - 1 }

// AppendIdentity returns what identifies a record's append among copies of its stream. That is its millisecond, because
// an import knows no more. A stub keeps its whole time, so that it is never taken for a redaction of the lost record.
func AppendIdentity(appended Timestamp) Timestamp {
	if appended == StubTime(appended) {
		return appended
	}
	return MakeTimestamp(appended.Physical(), 0)
}
