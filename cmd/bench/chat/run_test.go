package chat

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/workload/corpus"
)

// memory is a Store for one caller. It has the defect that its field names, if any.
type memory struct {
	Store
	defect   string
	messages map[*Conversation][]Message
	cursors  map[[2]any]uint64
	deliver  func(Message)
}

func newMemory(d *Data, defect string) *memory {
	s := &memory{defect: defect, messages: map[*Conversation][]Message{}, cursors: map[[2]any]uint64{}}
	for _, c := range d.Conversations {
		for n := range c.History {
			s.messages[c] = append(s.messages[c], Message{n + 1, d.history(c, n+1)})
		}
		for i, u := range c.Members {
			s.cursors[[2]any{u, c}] = c.cursor(i)
		}
	}
	return s
}

func lastPage(messages []Message) []Message { return messages[max(0, len(messages)-PageMessages):] }

func (s *memory) Send(_ context.Context, m Outgoing) (uint64, error) {
	if !slices.Contains(m.To.Members[:], m.From) {
		if s.defect == "open to strangers" {
			return 1, nil
		}
		return 0, ErrNotMember
	}
	stored := Message{uint64(len(s.messages[m.To])) + 1, m.Body}
	if s.defect != "lost message" {
		s.messages[m.To] = append(s.messages[m.To], stored)
	}
	switch cursor := [2]any{m.From, m.To}; {
	case s.defect == "lost cursor":
	case s.defect == "other cursor":
		s.cursors[cursor] = stored.Number - 1
	default:
		s.cursors[cursor] = stored.Number
	}
	if s.defect != "no delivery" {
		s.deliver(stored)
	}
	return stored.Number, nil
}

func (s *memory) Latest(_ context.Context, c *Conversation) ([]Message, error) {
	page := slices.Clone(lastPage(s.messages[c]))
	switch s.defect {
	case "short page":
		page = page[1:]
	case "changed text":
		page[0].Body = append(bytes.Clone(page[0].Body), '!')
	}
	return page, nil
}

func (s *memory) Unread(_ context.Context, u *User) (positions []Position, _ error) {
	for _, c := range u.Conversations {
		positions = append(positions, Position{c.ID, uint64(len(s.messages[c])), s.cursors[[2]any{u, c}], nil})
	}
	if s.defect == "missing conversation" {
		positions = positions[1:]
	}
	return positions, nil
}

func (s *memory) Previews(ctx context.Context, u *User) ([]Position, error) {
	positions, err := s.Unread(ctx, u)
	for i := range positions {
		if all := s.messages[u.Conversations[i]]; s.defect != "no preview" {
			positions[i].Preview = all[len(all)-1].Body
		}
	}
	return positions, err
}

func (s *memory) Before(_ context.Context, c *Conversation, _ *User, number uint64) ([]Message, error) {
	if s.defect == "other page" {
		number++
	}
	return lastPage(s.messages[c][:number-1]), nil
}

func (s *memory) Follow(_ context.Context, _ *errgroup.Group, deliver func(Message)) error {
	s.deliver = deliver
	return nil
}

func TestDefectsOfAStoreAreFound(t *testing.T) {
	d := NewData(Size{Tenants: 3, Conversations: 40, History: 20}, corpus.Generate())
	defects := []string{"", "lost message", "lost cursor", "other cursor", "no delivery", "short page", "changed text", "missing conversation",
		"open to strangers", "no preview", "other page"}
	for _, defect := range defects {
		synctest.Test(t, func(t *testing.T) {
			run, random := NewRun(newMemory(d, defect), d), rand.New(rand.NewPCG(1, 2))
			_, err := run.Follow(t.Context(), func(ctx context.Context) (err error) {
				err = run.SendAsStranger(ctx)
				for i := 0; i < 1000 && err == nil; i++ {
					err = run.Mix(ctx, random)
				}
				return errors.Join(err, run.Previews(ctx, random), run.Older(ctx, random))
			})
			if found := err != nil || run.Wrong() != nil; found != (defect != "") {
				t.Errorf("defect %q: error %v, wrong answer %v", defect, err, run.Wrong())
			}
		})
	}
}

func TestFullSize(t *testing.T) {
	d := NewData(Size{Tenants: 200, Conversations: 100_000, History: 20}, corpus.Generate())
	largest, textBytes := 100*d.Tenants[0].Messages/d.Messages, d.Bytes/int64(d.Messages)-headerBytes
	if len(d.Conversations) != 100_000 || d.Messages != 2_000_000 || largest < 16 || largest > 17 || textBytes/10 != 13 {
		t.Errorf("%d conversations, %d messages of %d bytes, %d %% in one tenant", len(d.Conversations), d.Messages, textBytes, largest)
	}
}
