package report

import (
	"encoding/xml"
	"fmt"
	"io"
	"strings"
)

type junitSuite struct {
	XMLName  xml.Name    `xml:"testsuite"`
	Name     string      `xml:"name,attr"`
	Tests    int         `xml:"tests,attr"`
	Failures int         `xml:"failures,attr"`
	Errors   int         `xml:"errors,attr"`
	Time     string      `xml:"time,attr"` // seconds
	Began    string      `xml:"timestamp,attr"`
	Facts    []Fact      `xml:"properties>property,omitempty"`
	Cases    []junitCase `xml:"testcase"`
}

type junitCase struct {
	Class   string       `xml:"classname,attr"`
	Name    string       `xml:"name,attr"`
	Failure *junitResult `xml:"failure,omitempty"`
	Error   *junitResult `xml:"error,omitempty"`
}

type junitResult struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

// JUnit writes the outcome as JUnit XML. The last test case holds the outcome of the whole run.
func JUnit(w io.Writer, r *Run) error {
	s := junitSuite{Name: r.Name, Time: fmt.Sprintf("%.3f", r.Ended.Sub(r.Began).Seconds()),
		Began: r.Began.UTC().Format("2006-01-02T15:04:05"), Facts: r.Facts}
	for _, v := range r.Verdicts {
		result := junitResult{Message: string(v.Outcome) + ": " + v.Reason}
		for _, a := range v.Anomalies {
			result.Text += fmt.Sprintf("%s: %s\n\n", a.Name, a.Text)
		}
		s.add("check."+v.Checker, title(&v), Outcome(v.Outcome), result)
	}
	for _, b := range r.Budgets {
		outcome := Fail
		if b.OK {
			outcome = Pass
		}
		s.add("budget", b.Name, outcome, junitResult{Message: b.Value + ", the limit is " + b.Limit})
	}
	outcome, reasons := r.Conclude()
	s.add("run", "outcome", outcome, junitResult{string(outcome), strings.Join(reasons, "\n")})
	text, err := xml.MarshalIndent(s, "", "  ") // replaces the characters that XML does not allow
	if err == nil {
		_, err = fmt.Fprintf(w, "%s%s\n", xml.Header, text)
	}
	return err
}

// add adds a case. The result is attached only if the case did not pass.
func (s *junitSuite) add(class, name string, outcome Outcome, result junitResult) {
	c := junitCase{Class: class, Name: name}
	if outcome == Fail {
		c.Failure = &result
		s.Failures++
	} else if outcome != Pass {
		c.Error = &result
		s.Errors++
	}
	s.Cases = append(s.Cases, c)
	s.Tests++
}
