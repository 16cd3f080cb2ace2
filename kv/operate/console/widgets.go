package console

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The types of this file are the JSON of a page. web/types.js repeats them for the scripts.

// tone is a colour with a meaning. The zero value is neutral.
type tone string

const (
	good tone = "good"
	warn tone = "warn"
	bad  tone = "bad"
	info tone = "info"
)

// widget is one card of a page. One of the fields from Verdict on is set.
type widget struct {
	Title string `json:"title"` // unique on its page
	Note  string `json:"note,omitempty"`
	Width int    `json:"width,omitempty"` // in twelfths of the page; 0: all
	Error string `json:"error,omitempty"` // why its figures are old or missing
	Stale bool   `json:"stale,omitempty"` // the cluster has not answered; set by liftErrors
	Keep  bool   `json:"keep,omitempty"`  // it has no content now, and the browser keeps what it shows
	Empty string `json:"empty,omitempty"` // shown if it has no rows or points

	Search *search  `json:"search,omitempty"` // in the header, as are the tabs
	Tabs   []choice `json:"tabs,omitempty"`
	Chips  []choice `json:"chips,omitempty"`  // above the content
	Turn   []choice `json:"turn,omitempty"`   // below it: links to other pages of the content
	Legend []line   `json:"legend,omitempty"` // the meaning of colours; without values

	Verdict  *verdict      `json:"verdict,omitempty"`
	Problems []problemView `json:"problems,omitempty"` // with Verdict
	Tiles    []tile        `json:"tiles,omitempty"`
	Chart    *chart        `json:"chart,omitempty"`
	Table    *table        `json:"table,omitempty"`
	Heat     *heat         `json:"heat,omitempty"`
	Groups   []nodeGroup   `json:"groups,omitzero"`
	Facts    []fact        `json:"facts,omitzero"`
	Commands []command     `json:"commands,omitzero"`
	Code     []string      `json:"code,omitzero"` // lines
	Messages []message     `json:"messages,omitzero"`
}

// choice is a link to a page of the console.
type choice struct {
	Text   string `json:"text"`
	Link   string `json:"link"`
	Chosen bool   `json:"chosen,omitempty"`
}

// search is a field whose text is appended to a link.
type search struct {
	Label string `json:"label"`
	Value string `json:"value"`
	Link  string `json:"link"`
}

type fact struct {
	Label string `json:"label"`
	Value cell   `json:"value"`
}

// command is a change that the user can make at a terminal.
type command struct {
	Text    string `json:"text"`
	Command string `json:"command"`
}

// message is a record of a stream.
type message struct {
	Seq    string   `json:"seq"`
	Link   string   `json:"link"`
	Sender string   `json:"sender"`
	User   string   `json:"user,omitempty"` // the id, if Sender is another name
	TimeMs int64    `json:"timeMs"`
	Lines  []string `json:"lines"`
	Raw    bool     `json:"raw,omitempty"`  // the lines are the whole body, and no text of a chat
	Mark   string   `json:"mark,omitempty"` // edited or redacted

	Annotations []string `json:"annotations,omitempty"` // see summarise
	Labels      []choice `json:"labels,omitempty"`      // each leads to the records that have it
	Quiet       bool     `json:"quiet,omitempty"`
	Replies     *choice  `json:"replies,omitempty"` // their number, which leads to the thread
}

type problemView struct {
	Tone    tone     `json:"tone"`
	Text    string   `json:"text"`
	Age     string   `json:"age,omitempty"`
	Reason  string   `json:"reason"`
	Remedy  string   `json:"remedy"`
	Command string   `json:"command"`
	Links   []choice `json:"links,omitempty"`
}

type tile struct {
	Label string `json:"label"`
	Value string `json:"value"`
	Sub   string `json:"sub"`
	Tone  tone   `json:"tone,omitempty"`
	Link  string `json:"link,omitempty"`
}

type chart struct {
	Unit    string `json:"unit"` // a unit of vipkvpb.FigureSeries, "ms" or "%"
	StartMs int64  `json:"startMs"`
	StepMs  int64  `json:"stepMs"`
	Lines   []line `json:"lines"`
	Style   string `json:"style,omitempty"` // stacked or bars; default: lines
	Gaps    []gap  `json:"gaps,omitempty"`
}

// gap is a time for which the figures of some node are missing.
type gap struct {
	FromMs int64  `json:"fromMs"`
	ToMs   int64  `json:"toMs"`
	Text   string `json:"text"`
}

type line struct {
	Name   string `json:"name"`
	Values points `json:"values"`
	Colour string `json:"colour,omitempty"` // a variable of web/console.css; default: by its position
}

// points are values over time. NaN is a gap.
type points []float64

// MarshalJSON implements json.Marshaler. A gap is null.
func (p points) MarshalJSON() ([]byte, error) {
	values := make([]json.RawMessage, len(p))
	for i, v := range p {
		if values[i] = json.RawMessage("null"); !math.IsNaN(v) && !math.IsInf(v, 0) {
			values[i] = strconv.AppendFloat(nil, v, 'g', 5, 64)
		}
	}
	return json.Marshal(values)
}

type table struct {
	Columns []string `json:"columns"` // the name of a column of numbers begins with ">"
	Rows    [][]cell `json:"rows,omitempty"`
	Brief   bool     `json:"brief,omitempty"` // too short for a search
}

func newTable(columns ...string) *table { return &table{Columns: columns} }

func (t *table) add(cells ...cell) { t.Rows = append(t.Rows, cells) }

type cell struct {
	Text   string   `json:"text,omitempty"`
	Value  *float64 `json:"value,omitempty"` // sorts the column in place of Text
	Style  string   `json:"style,omitempty"` // badge, key, value (one line), time (Value is one), prose or bar
	Tone   tone     `json:"tone,omitempty"`
	Share  float64  `json:"share,omitempty"` // the length of a bar, from 0 to 1
	Sub    string   `json:"sub,omitempty"`
	Link   string   `json:"link,omitempty"`
	Phases []phase  `json:"phases,omitempty"`
	Parts  []cell   `json:"parts,omitempty"` // in place of Text: several cells in a row
}

// phase is a part of a stacked bar.
type phase struct {
	Name  string  `json:"name"`
	Text  string  `json:"text"`
	Share float64 `json:"share"`
}

func text(s string) cell          { return cell{Text: s} }
func prose(s string) cell         { return cell{Text: s, Style: "prose"} }
func keyCell(s string) cell       { return cell{Text: s, Style: "key"} }
func badge(s string, t tone) cell { return cell{Text: s, Style: "badge", Tone: t} }

// number returns a cell that sorts by its value. NaN is an empty cell.
func number(v float64, format func(float64) string) cell {
	if math.IsNaN(v) {
		return cell{}
	}
	return cell{Text: format(v), Value: &v}
}

func timeCell(ms int64) cell {
	if ms == 0 {
		return cell{}
	}
	return cell{Value: new(float64(ms)), Style: "time"}
}

// bar shows a value as a part of the greatest in its column.
func bar(v, most float64, format func(float64) string) cell {
	c := number(v, format)
	if most > 0 && c.Value != nil {
		c.Style, c.Share = "bar", min(v/most, 1)
	}
	return c
}

// gauge shows a value against its limit, which is 0 if there is none.
func gauge(v, limit float64, format func(float64) string) cell {
	c := bar(v, limit, format)
	if c.Style == "" {
		return c
	}
	c.Sub, c.Tone = fmt.Sprintf("%s of %s", percent(v/limit), format(limit)), good
	if v >= 0.95*limit {
		c.Tone = bad
	} else if v >= 0.8*limit {
		c.Tone = warn
	}
	return c
}

// heat is the key map.
type heat struct {
	StartMs int64     `json:"startMs"`
	StepMs  int64     `json:"stepMs"`
	Unit    string    `json:"unit"`
	Rows    []heatRow `json:"rows,omitempty"`
}

type heatRow struct {
	tenant uint32
	Group  choice `json:"group"` // its tenant
	Label  string `json:"label"`
	Link   string `json:"link,omitempty"`
	Values points `json:"values"`
}

// nodeGroup is the nodes of one zone in one pool.
type nodeGroup struct {
	Pool  string     `json:"pool"`
	Zone  string     `json:"zone"`
	Nodes []nodeCard `json:"nodes"`
}

type nodeCard struct {
	Name    string `json:"name"`
	Link    string `json:"link"`
	Address string `json:"address"`
	State   cell   `json:"state"`
	Facts   string `json:"facts"`
	Load    cell   `json:"load"`
	Disk    cell   `json:"disk"`
}

const stalePrefix = "Not up to date: "

// failure returns a widget's Error. It names the nodes whose figures are missing.
func failure(err error, silent ...*vipkvpb.SilentNode) string {
	if err != nil {
		return stalePrefix + errorText(err)
	}
	var ids []uint64
	for _, n := range silent {
		ids = append(ids, n.NodeId)
	}
	if len(ids) == 0 {
		return ""
	}
	return "No current figures from " + nodeList(ids) + "."
}
