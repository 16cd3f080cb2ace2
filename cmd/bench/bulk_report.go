package main

import (
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/chaos/measure"
)

// The settings and operations of -bulk, as its tables name them.
const (
	onIdle        = "messages, three nodes"
	onThreeCapped = "messages, three capped nodes"
	onSixCapped   = "messages, six capped nodes"
	onDistant     = "messages, three distant nodes"
	besideChat    = "values, three nodes with a chat"
	largeOnThree  = "large, three capped nodes"
	largeOnSix    = "large, six capped nodes"

	opImport         = "import"
	opImportExisting = "import into an existing tenant"
	opImportSlack    = "import of a Slack export"
	opBackup         = "full backup"
	opBaseBackup     = "full backup by the base's command"
	opRestore        = "restore"
	opClone          = "clone"
	opNone           = "the chat alone"
)

// bulkCase is one operation on one system.
type bulkCase struct {
	System    string `json:"system"`
	Setting   string `json:"setting"`
	Operation string `json:"operation"`
}

// bulkResult has the figures of a case; 0: not measured. The processor time includes the client. That time and the written bytes
// include the work that the servers do afterwards, such as compactions.
type bulkResult struct {
	bulkCase
	Seconds    float64 `json:"seconds"`
	CPUSeconds float64 `json:"cpu_seconds,omitempty"`
	WrittenMB  float64 `json:"written_mb,omitempty"`
	ChatMedian float64 `json:"chat_median_ms,omitempty"`
	ChatP99    float64 `json:"chat_p99_ms,omitempty"`
}

type bulkResults []bulkResult

// bulkReport is the file of -json.
type bulkReport struct {
	measure.Report
	Results bulkResults `json:"results"`
}

// text returns the block of the performance page, which leaves out the base.
func (b *bulkBench) text() string {
	costs := measure.Table{{"data and cluster", "system", "operation", "seconds", "CPU seconds", "MB written"}}
	chat := measure.Table{{besideChat, "seconds", "sends, median ms", "sends, p99 ms"}}
	for _, r := range b.results {
		switch {
		case r.System == chatBase || r.Operation == opBaseBackup:
		case r.Setting == besideChat:
			chat.Addf("%s | %.1f | %.1f | %.0f", r.Operation, r.Seconds, r.ChatMedian, r.ChatP99)
		default:
			costs.Addf("%s | %s | %s | %.1f | %.1f | %.0f", r.Setting, r.System, r.Operation, r.Seconds, r.CPUSeconds, r.WrittenMB)
		}
	}
	texts := "from `MESSAGES=FILE`"
	if b.chat.messages == "" {
		texts = "generated"
	}
	text := fmt.Sprintf("*Messages* are %d texts in %d conversations of one tenant. The texts are %s. *Values* are %d MB of random records of "+
		"64 KiB, and *large* is %d MB of them.\nA capped node has %g cores, and a round trip between distant nodes takes %d ms. "+
		"The chat makes %d sends a second. Backups run with `--rate 0`.\nPostgreSQL uses `COPY`, `pg_dump` and `pg_restore`, without encryption.\n",
		b.data.Messages, len(b.data.Conversations), texts, b.bulk.valuesMB, b.bulk.largeMB, b.bulk.cores, distantRoundTrip.Milliseconds(), bulkChatRate)
	for _, t := range []measure.Table{costs, chat} {
		if len(t) > 1 {
			text += "\n" + t.String()
		}
	}
	return text
}

// ratios compares VIPKV with the base, and six nodes with three. Above 1, VIPKV or the six nodes are better.
func (all bulkResults) ratios() measure.Table {
	t := measure.Table{{"case", "against", "figure", "own", "other", "times better"}}
	compare := func(r bulkResult, against string, c bulkCase) {
		i := slices.IndexFunc(all, func(o bulkResult) bool { return o.bulkCase == c })
		if i < 0 {
			return
		}
		add := func(figure string, own, other float64) {
			if own > 0 {
				t.Addf("%s: %s | %s | %s | %.1f | %.1f | %.2f", r.Setting, r.Operation, against, figure, own, other, other/own)
			}
		}
		add("seconds", r.Seconds, all[i].Seconds)
		add("CPU seconds", r.CPUSeconds, all[i].CPUSeconds)
		add("MB written", r.WrittenMB, all[i].WrittenMB)
		add("sends, median ms", r.ChatMedian, all[i].ChatMedian)
		add("sends, p99 ms", r.ChatP99, all[i].ChatP99)
	}
	for _, r := range all {
		if r.System != chatSubject {
			continue
		}
		if compare(r, "the base", bulkCase{chatBase, r.Setting, r.Operation}); r.Operation == opBackup {
			compare(r, "the base's command", bulkCase{chatSubject, r.Setting, opBaseBackup})
		}
		if r.Setting == largeOnSix {
			compare(r, "three nodes", bulkCase{chatSubject, largeOnThree, r.Operation})
		}
	}
	if len(t) == 1 {
		return nil
	}
	return t
}
