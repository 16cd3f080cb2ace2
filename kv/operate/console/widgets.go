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
	Empty string `json:"empty,omitempty"` // shown if it has no rows or points

	Verdict  *verdict      `json:"verdict,omitempty"`
	Problems []problemView `json:"problems,omitempty"` // with Verdict
	Tiles    []tile        `json:"tiles,omitempty"`
	Chart    *chart        `json:"chart,omitempty"`
	Table    *table        `json:"table,omitempty"`
	Heat     *heat         `json:"heat,omitempty"`
	Groups   []nodeGroup   `json:"groups,omitzero"`
}

type problemView struct {
	Tone    tone   `json:"tone"`
	Text    string `json:"text"`
	Age     string `json:"age,omitempty"`
	Reason  string `json:"reason"`
	Remedy  string `json:"remedy"`
	Command string `json:"command"`
}

type tile struct {
	Label string `json:"label"`
	Value string `json:"value"`
	Sub   string `json:"sub"`
	Tone  tone   `json:"tone,omitempty"`
	Link  string `json:"link"`
}

type chart struct {
	Unit    string `json:"unit"` // a unit of vipkvpb.FigureSeries, or "ms"
	StartMs int64  `json:"startMs"`
	StepMs  int64  `json:"stepMs"`
	Lines   []line `json:"lines"`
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
	Style  string   `json:"style,omitempty"` // badge, key, time (Value is one), prose or bar
	Tone   tone     `json:"tone,omitempty"`
	Share  float64  `json:"share,omitempty"` // the length of a bar, from 0 to 1
	Sub    string   `json:"sub,omitempty"`
	Link   string   `json:"link,omitempty"`
	Phases []phase  `json:"phases,omitempty"`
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

// idCell shows the id of a node or a range, or nothing for 0.
func idCell(id uint64) cell {
	if id == 0 {
		return cell{}
	}
	return cell{Text: fmt.Sprint(id), Value: new(float64(id))}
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
	Rows    []heatRow `json:"rows,omitempty"`
}

type heatRow struct {
	Label  string `json:"label"`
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
	Address string `json:"address"`
	State   cell   `json:"state"`
	Facts   string `json:"facts"`
	Load    cell   `json:"load"`
	Disk    cell   `json:"disk"`
}

// failure returns a widget's Error. It names the nodes whose figures are missing.
func failure(err error, silent ...*vipkvpb.SilentNode) string {
	if err != nil {
		return "Not up to date: " + errorText(err)
	}
	var ids []uint64
	for _, n := range silent {
		ids = append(ids, n.NodeId)
	}
	if len(ids) == 0 {
		return ""
	}
	return "No metrics from " + nodeList(ids)
}
