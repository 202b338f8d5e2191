package expirer

import (
	"context"
	"errors"
	"slices"
	"testing"
)

// unstored is a cursor that no other node needs.
type unstored struct{}

func (unstored) Save(context.Context, any) {}
func (unstored) Drop(context.Context)      {}

func TestPassThatIsStuckStartsOverOnTheNextDay(t *testing.T) {
	var began []string
	damaged := listing{read: func(_ *Expirer, _ context.Context, _ *walk, after string) (string, error) {
		began = append(began, after)
		return "m", errors.New("the page after m is damaged")
	}}
	state := &progress{cursor: unstored{}}
	for _, midnight := range []int64{1, 1, 1, 2, 2} {
		if _, err := new(Expirer).turn(t.Context(), &walk{listing: damaged, progress: state, today: stamp{Midnight: midnight}}); err == nil {
			t.Fatal("the turn reports no failure")
		}
	}
	if want := []string{"", "m", "m", "m", ""}; !slices.Equal(began, want) {
		t.Errorf("the turns began after %q, want %q", began, want)
	}
}
