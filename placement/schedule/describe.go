package schedule

import "strings"

// describeSteps lists the operator's steps for an event.
func (o *operator) describeSteps() string {
	var texts []string
	for i := range o.steps {
		if s := &o.steps[i]; s.action != leaveJoint || len(o.steps) == 1 {
			texts = append(texts, s.String())
		}
	}
	return strings.Join(texts, "; ")
}
