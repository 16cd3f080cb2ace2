package cli

import (
	"context"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
)

// NoteReservationShortages warns if the cluster cannot carry its reservations, after a change that must not be refused for that.
func (a *App) NoteReservationShortages(ctx context.Context, admin *client.Admin) {
	pools, err := admin.Capacity(ctx)
	if err != nil {
		a.Note("warning: the reservations were not checked; run vipkv capacity")
	}
	for _, p := range pools {
		a.NoteWarnings(p.ReservationShortages)
	}
}

// NoteReplay is for each command that can undo an erasure. tenant is "NAME" if there are several.
func (a *App) NoteReplay(tenant string, flags ...string) {
	if !a.JSON {
		a.Note("note: this can undo erasures; replay your list with vipkv conversation erase-user --replay FILE --tenant " +
			strings.Join(append([]string{tenant}, flags...), " "))
	}
}

func (a *App) NoteWarnings(warnings []string) {
	for _, warning := range warnings {
		a.Note("warning: " + warning)
	}
}

// ProblemsError returns the error with which the command ends after it has listed problems.
func ProblemsError(problems []string, advice string) error {
	return Failf(ExitProblems, advice, "the cluster has problems: %d", len(problems))
}

func (a *App) PrintProblems(problems []string) error {
	if len(problems) == 0 {
		return a.Printf("\nno problems\n")
	}
	return a.PrintList("problems", problems)
}
