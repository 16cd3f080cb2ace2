package tidy

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

const (
	contentsPage  = "docs/README.md"
	changelogPage = "docs/reference/changelog.md"
)

// searchTerms lists the usual terms of the field, by the page that a search for them must find.
func searchTerms() map[string][]string {
	return map[string][]string{
		"docs/deploy/production.md":         {"production", "high availability", "hardware"},
		"docs/develop/consistency.md":       {"network partition"},
		"docs/develop/conversations.md":     {"read receipt", "unread count", "offline sync", "GDPR"},
		"docs/develop/errors.md":            {"idempotency key"},
		"docs/develop/keys.md":              {"compare-and-swap", "pagination", "MVCC retention", "protected timestamp"},
		"docs/develop/streams.md":           {"deduplication"},
		"docs/develop/watch.md":             {"change data capture", "CDC", "changefeed", "webhook", "exactly-once"},
		"docs/operate/console.md":           {"heat map"},
		"docs/operate/disaster-recovery.md": {"disaster", "RPO", "RTO"},
		"docs/operate/load.md":              {"hotspot", "rebalancing"},
		"docs/operate/restore.md":           {"point-in-time", "PITR", "recovery window"},
		"docs/operate/upgrade.md":           {"downgrade", "rollback"},
		"docs/secure/audit.md":              {"audit log"},
		"docs/secure/rotation.md":           {"encryption at rest"},
		"docs/secure/shredding.md":          {"crypto-shredding", "GDPR"},
		"docs/secure/vault.md":              {"BYOK", "KMS"},
		"docs/tenants/fairness.md":          {"noisy neighbour", "admission control"},
		"docs/tenants/permissions.md":       {"RBAC"},
		"docs/tenants/placement.md":         {"data residency", "replication factor"},
		"docs/tenants/quotas.md":            {"rate limit", "billing"},
		"docs/tenants/tenants.md":           {"API key", "multi-tenant"},
		"docs/troubleshoot/clocks.md":       {"NTP", "clock skew"},
		"docs/troubleshoot/damage.md":       {"corruption"},
	}
}

// Manual checks these rules for the Markdown files:
//   - The anchor of each relative link is a heading of its target.
//   - Each page in a folder of docs is linked from contentsPage. The ADRs are linked as a folder.
//   - Each of searchTerms is on its page.
//   - Each generated table of figures names its commit. Apart from these, only the changelog and docs/internals name commits.
func Manual(t *Tree) []Offence {
	return slices.Concat(brokenAnchors(t), unlistedPages(t), missingTerms(t, searchTerms()), namedCommits(t))
}

// pages returns the names of the Markdown files, sorted.
func (t *Tree) pages() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t.texts)), func(name string) bool { return path.Ext(name) != ".md" })
}

func brokenAnchors(t *Tree) []Offence {
	var out []Offence
	link := regexp.MustCompile(`\]\(([^)#:]*)#([^)]*)\)`)
	anchors := map[string][]string{}
	for _, name := range t.pages() {
		anchors[name] = anchorsOf(string(t.texts[name]))
	}
	for _, name := range t.pages() {
		for _, m := range link.FindAllStringSubmatch(string(t.texts[name]), -1) {
			to := name
			if m[1] != "" {
				to = path.Join(path.Dir(name), m[1])
			}
			if have, isPage := anchors[to]; isPage && !slices.Contains(have, m[2]) {
				out = append(out, Offence{name, fmt.Sprintf("links to #%s, which is no heading of %s", m[2], to)})
			}
		}
	}
	return out
}

// anchorsOf returns the anchors that GitHub gives to the headings of a page.
func anchorsOf(page string) []string {
	var anchors []string
	seen, inBlock := map[string]int{}, false
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "```") {
			inBlock = !inBlock
		}
		title, isHeading := strings.CutPrefix(strings.TrimLeft(line, "#"), " ")
		if inBlock || !isHeading || line[0] != '#' {
			continue
		}
		anchor := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, strings.TrimSpace(title))
		if seen[anchor]++; seen[anchor] > 1 {
			anchor += "-" + strconv.Itoa(seen[anchor]-1)
		}
		anchors = append(anchors, anchor)
	}
	return anchors
}

func unlistedPages(t *Tree) []Offence {
	var out []Offence
	for _, name := range t.pages() {
		inFolder, _ := path.Match("docs/*/*", name) // the pattern is valid
		if inFolder && !strings.Contains(string(t.texts[contentsPage]), "("+strings.TrimPrefix(name, "docs/")+")") {
			out = append(out, Offence{name, "is not listed in " + contentsPage})
		}
	}
	return out
}

func missingTerms(t *Tree, terms map[string][]string) []Offence {
	var out []Offence
	for _, name := range slices.Sorted(maps.Keys(terms)) {
		text := strings.ToLower(strings.Join(strings.Fields(string(t.texts[name])), " "))
		for _, term := range terms[name] {
			if !regexp.MustCompile(`\b` + regexp.QuoteMeta(strings.ToLower(term))).MatchString(text) {
				out = append(out, Offence{name, fmt.Sprintf("lacks the term %q, by which readers search for it", term)})
			}
		}
	}
	return out
}

func namedCommits(t *Tree) []Offence {
	var out []Offence
	hash := regexp.MustCompile(`\b([0-9a-f]{7,8}|[0-9a-f]{40})\b`)
	table := regexp.MustCompile(`(?s)<!-- ((?:make bench|failover): \w+).*?end -->`)
	for _, name := range t.pages() {
		if name == changelogPage || within(name, "docs/internals") {
			continue
		}
		for _, m := range table.FindAllSubmatch(t.texts[name], -1) {
			if !hash.Match(m[0]) {
				out = append(out, Offence{name, fmt.Sprintf("the table of %q names no commit", m[1])})
			}
		}
		commits := slices.DeleteFunc(hash.FindAllString(string(table.ReplaceAll(t.texts[name], nil)), -1), func(word string) bool {
			return !strings.ContainsAny(word, "0123456789") || !strings.ContainsAny(word, "abcdef") || word == "ed25519"
		})
		for _, commit := range commits {
			out = append(out, Offence{name, "names the commit " + commit + "; name a release instead"})
		}
	}
	return out
}
