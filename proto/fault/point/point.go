// Package point defines places in the product's code at which a test can kill the process, as SIGKILL does. In a
// build without the tag `chaos` Hit does nothing and is compiled away, like all of package fault.
package point

// Name is the name of a place.
type Name string

// The places. Each is reached after a Put or an Append was carried out, and before its answer is sent.
const (
	AnswerPut    Name = "answer-put"
	AnswerAppend Name = "answer-append"
)

// All lists all places.
func All() []Name { return []Name{AnswerPut, AnswerAppend} }
