// Package point defines fault points: places in production code at which a test can kill the process, as SIGKILL does.
// In a build without the tag `chaos` Hit does nothing and is compiled away, like all of package fault.
package point

// Name is the name of a point.
type Name string

// The points. Each is reached after a customer's Put or Append has been executed, and before its answer is sent.
const (
	AnswerPut    Name = "answer-put"
	AnswerAppend Name = "answer-append"
)

// All lists all points.
func All() []Name { return []Name{AnswerPut, AnswerAppend} }
