//go:build chaos

package sim

import (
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
type score struct{ Campaigns []campaign }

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
	if *scores == "" || *scorePage == "" {
		return
	}
	page, err := os.ReadFile(*scorePage)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, begins := strings.Cut(string(page), "written by make mutants-full -->\n")
	earlier, tail, ends := strings.Cut(rest, "<!-- mutants: end -->")
	if !begins || !ends {
		t.Fatalf("%s has no markers", *scorePage)
	}
	known := map[string]string{} // the end of each mutant's row, from its focus on
	for row := range strings.Lines(earlier) {
		if cells := strings.SplitN(row, " | ", 3); len(cells) == 3 {
			known[strings.Trim(cells[0], "| `")] = cells[2]
		}
	}
	for _, m := range chosenMutants() {
		var s score
		for n := range *campaigns {
			if c := (campaign{}); readJSON(t, campaignFile(m, n), &c) {
				s.Campaigns = append(s.Campaigns, c)
			}
		}
		if len(s.Campaigns) < *campaigns {
			t.Errorf("%s is not finished", m.Name)
			continue
		}
		known[m.Name] = fmt.Sprintf("%s | %s | %s |\n", m.Focus, &s, *commitID)
		if slices.ContainsFunc(s.Campaigns, func(c campaign) bool { return !c.Named }) {
			t.Errorf("%s got through: %s; nominated are %v", m.Name, &s, m.Killers)
		}
	}
	table := "| mutant | breaks | focus | killed | median seeds | most | by | version |\n|---|---|---|---|---|---|---|---|\n"
	for _, m := range mutants.Simulated() {
		table += fmt.Sprintf("| `%s` | %s | %s", m.Name, m.Breaks, cmp.Or(known[m.Name], fmt.Sprintf(" | %s |  |\n", &score{})))
	}
	text := fmt.Sprintf("%swritten by make mutants-full -->\n\n%s\n<!-- mutants: end -->%s", head, table, tail)
	if err := os.WriteFile(*scorePage, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
