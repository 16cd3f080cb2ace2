package report

import (
	"encoding/xml"
	"fmt"
	"io"
	"strings"

	"github.com/vipkv/vipkv/chaos/check"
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

// JUnit writes the outcome as JUnit XML. The last case is the run itself.
func JUnit(w io.Writer, r *Run) error {
	s := junitSuite{Name: r.Name, Time: fmt.Sprintf("%.3f", r.Ended.Sub(r.Began).Seconds()),
		Began: r.Began.UTC().Format("2006-01-02T15:04:05"), Facts: r.Facts}
	for i := range r.Verdicts {
		s.add(verdictCase(&r.Verdicts[i]))
	}
	for _, b := range r.Budgets {
		c := junitCase{Class: "budget", Name: b.Name}
		if !b.OK {
			c.Failure = &junitResult{Message: fmt.Sprintf("%s, the limit is %s", b.Value, b.Limit)}
		}
		s.add(c)
	}
	outcome, reasons := r.Conclude()
	c := junitCase{Class: "run", Name: "outcome"}
	result := &junitResult{Message: string(outcome), Text: strings.Join(reasons, "\n")}
	switch outcome {
	case Pass:
	case Fail:
		c.Failure = result
	default:
		c.Error = result
	}
	s.add(c)
	text, err := xml.MarshalIndent(s, "", "  ") // replaces the characters that XML does not allow
	if err == nil {
		_, err = fmt.Fprintf(w, "%s%s\n", xml.Header, text)
	}
	return err
}

func (s *junitSuite) add(c junitCase) {
	s.Cases = append(s.Cases, c)
	s.Tests++
	switch {
	case c.Failure != nil:
		s.Failures++
	case c.Error != nil:
		s.Errors++
	}
}

func verdictCase(v *check.Verdict) junitCase {
	c := junitCase{Class: "check." + v.Checker, Name: title(v)}
	switch v.Outcome {
	case check.Pass:
	case check.Fail:
		var text strings.Builder
		for i := range v.Anomalies {
			fmt.Fprintf(&text, "%s: %s\n\n", v.Anomalies[i].Name, v.Anomalies[i].Text)
		}
		c.Failure = &junitResult{v.Reason, text.String()}
	default:
		c.Error = &junitResult{Message: string(v.Outcome) + ": " + v.Reason}
	}
	return c
}
