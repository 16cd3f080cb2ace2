//go:build chaos

package sim

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/mutants"
)

var (
	campaigns = flag.Int("campaigns", 0, "how many campaigns TestCampaigns runs against each mutant; 0: none")
	part      = flag.Int("part", 0, "which part of the campaigns, or mutants, this process runs, of -parts")
	parts     = flag.Int("parts", 1, "among how many processes they are shared")
	scores    = flag.String("scores", "", "a directory: TestCampaigns writes into it, TestScore puts together")
	commitID  = flag.String("version", "", "the commit that TestScore records")
	scorePage = flag.String("page", "", "the page between whose markers TestScore puts its table")
	scoreFile = flag.String("score", "", "the file into which TestScore writes all campaigns")
)

// campaign is a run of consecutive seeds against one mutant. It ends at the first seed that kills the mutant.
type campaign struct {
	First   uint64 `json:"first_seed"`
	Seeds   int    `json:"seeds"` // seeds run
	Killed  bool   `json:"killed"`
	Checker string `json:"checker,omitempty"`
	Named   bool   `json:"nominated"` // the registry nominates this checker for the mutant; see hunt
}

// score is the result of all campaigns against one mutant.
type score struct {
	Mutant    string     `json:"mutant"`
	Breaks    string     `json:"breaks"`
	Killers   []string   `json:"killers"`
	Focus     string     `json:"focus,omitempty"`
	Version   string     `json:"version,omitempty"` // the commit that was tested
	Budget    int        `json:"seeds_max"`
	Campaigns []campaign `json:"campaigns"`
}

// firstSeed returns the first seed of campaign n. Campaigns share no seeds with each other or with runs without a
// mutant.
func firstSeed(n int) uint64 { return 1_000_000 * uint64(n+1) }

// TestCampaigns runs this process's part of the campaigns. It saves each one in -scores, and skips those that are there.
func TestCampaigns(t *testing.T) {
	for _, m := range chosenMutants() {
		for n := *part; n < *campaigns; n += *parts {
			path := campaignFile(m, n)
			if readJSON(t, path, &campaign{}) {
				continue
			}
			begin := time.Now()
			c, _ := hunt(t, m, firstSeed(n))
			t.Logf("%s, campaign %d, %.2f s: %+v", m.Name, n, time.Since(begin).Seconds(), c)
			writeJSON(t, path, c)
		}
	}
}

func campaignFile(m mutants.Mutant, n int) string {
	return filepath.Join(*scores, fmt.Sprintf("%s.%d.json", m.Name, n))
}

// hunt runs a campaign, and returns it with its last run. That run counts only if it passes without the mutant.
func hunt(t *testing.T, m mutants.Mutant, first uint64) (c campaign, r Result) {
	enable(t, m.Name)
	for c.First = first; c.Seeds < *mutantSeeds && !c.Killed; c.Seeds++ {
		r = runOptions(t, focused(t, first+uint64(c.Seeds), cmp.Or(*focus, m.Focus)), nil)
		c.Killed, c.Checker = r.Err != nil, r.Checker
	}
	c.Named = slices.Contains(m.Killers, family(c.Checker))
	enable(t, "")
	if clean := runOptions(t, r.Options, nil); clean.Err != nil {
		t.Errorf("%s: seed %d fails without the mutant: %v", m.Name, r.Options.Seed, clean.Err)
		c.Named = false
	}
	return c, r
}

func (s *score) String() string {
	killed, seeds, by := 0, []int{}, map[string]int{}
	for _, c := range s.Campaigns {
		if c.Killed && c.Named {
			killed++
		}
		seeds = append(seeds, c.Seeds)
		by[c.Checker]++
	}
	slices.Sort(seeds)
	var names []string
	for name, n := range by {
		names = append(names, fmt.Sprintf("%s %d", name, n))
	}
	slices.Sort(names)
	if len(seeds) == 0 {
		return "no campaign | | |"
	}
	return fmt.Sprintf("%d of %d | %d | %d | %s", killed, len(seeds), seeds[len(seeds)/2], seeds[len(seeds)-1],
		strings.Join(names, ", "))
}

// TestScore writes down the score of each mutant whose campaigns are all in -scores, and keeps the earlier scores of the
// others. It fails if a chosen mutant has survived a campaign, or is not finished.
func TestScore(t *testing.T) {
	if *scores == "" || *scorePage == "" || *scoreFile == "" {
		return
	}
	var earlier, all []score
	readJSON(t, *scoreFile, &earlier)
	known := map[string]score{}
	for _, s := range earlier {
		known[s.Mutant] = s
	}
	for _, m := range chosenMutants() {
		s := score{Killers: m.Killers, Focus: m.Focus, Version: *commitID, Budget: *mutantSeeds}
		for n := range *campaigns {
			if c := (campaign{}); readJSON(t, campaignFile(m, n), &c) {
				s.Campaigns = append(s.Campaigns, c)
			}
		}
		if len(s.Campaigns) < *campaigns {
			t.Errorf("%s is not finished", m.Name)
			continue
		}
		known[m.Name] = s
		if slices.ContainsFunc(s.Campaigns, func(c campaign) bool { return !c.Named }) {
			t.Errorf("%s got through: %s; nominated are %v", m.Name, &s, m.Killers)
		}
	}
	table := "| mutant | breaks | focus | killed | median seeds | most | by | version |\n|---|---|---|---|---|---|---|---|\n"
	for _, m := range mutants.Simulated() {
		s := known[m.Name]
		s.Mutant, s.Breaks = m.Name, m.Breaks
		table += fmt.Sprintf("| `%s` | %s | %s | %s | %s |\n", s.Mutant, s.Breaks, s.Focus, &s, s.Version)
		all = append(all, s)
	}
	writeJSON(t, *scoreFile, all)
	writeTable(t, table)
}

func writeTable(t *testing.T, table string) {
	page, err := os.ReadFile(*scorePage)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, begins := bytes.Cut(page, []byte("written by make mutants-full -->\n"))
	_, tail, ends := bytes.Cut(rest, []byte("<!-- mutants: end -->"))
	if !begins || !ends {
		t.Fatalf("%s has no markers", *scorePage)
	}
	text := fmt.Sprintf("%swritten by make mutants-full -->\n\n%s\n<!-- mutants: end -->%s", head, table, tail)
	if err := os.WriteFile(*scorePage, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
