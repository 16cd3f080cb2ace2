package keys

import "encoding/binary"

const (
	// OfAnnotations follows a record's key in the key of the summary of its annotations. That key is a prefix of theirs.
	OfAnnotations = 'a'
	// OfAnnotator follows the key of a summary in that of an annotation. Then comes the user, which is empty for the application.
	OfAnnotator = 'u'
	// RowAnnotation follows PartTail in the key of the annotation of a stream itself.
	RowAnnotation = 'D'
)

// AppendAnnotation appends to a stream's prefix the rest of an annotation's key. The number 0 stands for the stream itself.
func AppendAnnotation(prefix []byte, seq uint64, user string) []byte {
	if seq == 0 {
		return append(prefix, PartTail, RowAnnotation)
	}
	return append(append(binary.BigEndian.AppendUint64(append(prefix, PartRecords), seq), OfAnnotations, OfAnnotator), user...)
}
