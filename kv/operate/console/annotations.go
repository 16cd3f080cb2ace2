package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
)

// reactionsShown is how many different reactions a message shows in a list.
const reactionsShown = 8

// summarise returns the application's annotation of a record, and the commonest words in those of the members with their
// counts. Chats and imports write reactions as words.
func summarise(annotations []client.Annotation) (texts []string) {
	counts := map[string]int{}
	for _, a := range annotations {
		switch {
		case a.User == "":
			texts = append(texts, "application: "+preview(a.Value))
		case formatsOf(a.Value)[0] != "text":
			counts[preview(a.Value)]++
		default:
			for _, word := range slices.Compact(slices.Sorted(strings.FieldsSeq(string(a.Value)))) {
				counts[word]++
			}
		}
	}
	words := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
	for i, word := range words {
		if i == reactionsShown {
			return append(texts, fmt.Sprint("and ", len(words)-i, " more"))
		}
		texts = append(texts, fmt.Sprint(shorten(word, nameBytesMax), " ", counts[word]))
	}
	return texts
}

// titleOf returns the field "title" of a conversation's annotation, or "".
func titleOf(a client.Annotation) string {
	var value struct{ Title string }
	_ = json.Unmarshal(a.Value, &value) // any other value has no title
	return shorten(value.Title, nameBytesMax)
}

// annotationFacts shows the annotation of a conversation, if it has one.
func annotationFacts(a client.Annotation) (facts []fact) {
	if title := titleOf(a); title != "" {
		facts = append(facts, fact{"Title", prose(title)})
	}
	if len(a.Value) > 0 {
		facts = append(facts, fact{"Annotation", keyCell(preview(a.Value))})
	}
	return facts
}

func annotationsWidget(annotations []client.Annotation) widget {
	t := &table{Columns: []string{"Owner", "Value", "Written, and version"}, Brief: len(annotations) <= briefRows}
	for _, a := range annotations {
		owner, value := userCell(a.User), string(a.Value)
		if a.User == "" {
			owner = badge("application", info)
		}
		if formatsOf(a.Value)[0] == "hex" {
			value = fmt.Sprintf("% x", a.Value)
		}
		t.add(owner, prose(value), versionCell(a.Version))
	}
	return widget{Title: "Annotations", Empty: "It has none.", Table: t}
}
