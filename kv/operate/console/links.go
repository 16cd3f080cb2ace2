package console

import (
	"fmt"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
)

// query is what the address of a page chooses.
type query struct {
	url.Values
	page   string
	window time.Duration
}

// number returns a parameter, or 0 if it is no number.
func (q query) number(name string) uint64 {
	n, err := strconv.ParseUint(q.Get(name), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

func (q query) tenant() uint32 { return uint32(min(q.number("tenant"), uint64(keys.InternalTenant))) }

// name returns a parameter that is a key, the name of a stream, or a prefix.
func (q query) name(param string) string { return unescapeName(q.Get(param)) }

// with returns the link to this page with other parameters, which are given as in link.
func (q query) with(params ...string) string { return linkWith(q.page, q.Values, params) }

// link returns the link to a page. params are names and values in turn; an empty value is left out.
func link(page string, params ...string) string { return linkWith(page, nil, params) }

func linkWith(page string, base url.Values, params []string) string {
	values := url.Values{}
	maps.Copy(values, base)
	for i := 0; i < len(params); i += 2 {
		if values.Set(params[i], params[i+1]); params[i+1] == "" {
			values.Del(params[i])
		}
	}
	return strings.TrimSuffix("#/"+page+"?"+values.Encode(), "?")
}

// idCell links to the page of a node or a range. It is empty for 0.
func idCell(kind string, id uint64) cell {
	if id == 0 {
		return cell{}
	}
	return cell{Text: fmt.Sprint(kind, " ", id), Value: new(float64(id)), Link: link(kind, kind, fmt.Sprint(id))}
}

func nodeCell(id uint64) cell  { return idCell("node", id) }
func rangeCell(id uint64) cell { return idCell("range", id) }

// tenantCell links to a tenant's page. The cluster's own tenants have none.
func tenantCell(id uint32, name string) cell {
	if id == 0 || id >= uint32(keys.InternalTenant) {
		return text(name)
	}
	return cell{Text: name, Link: link("tenant", "tenant", fmt.Sprint(id))}
}

// cell links to the tenant that has a name now, if there is one.
func (l tenantList) cell(name string) cell { return tenantCell(l.ids[name], name) }

func (c cell) choice() choice { return choice{Text: c.Text, Link: c.Link} }

const commandsTitle = "Commands"

func commandsWidget(width int, commands ...command) widget {
	return widget{Title: commandsTitle, Note: "The console changes nothing.", Width: width, Commands: commands}
}
