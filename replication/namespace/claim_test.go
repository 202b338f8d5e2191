package namespace

import "testing"

func TestHasBatchAgreesWithTheCommand(t *testing.T) {
	for _, c := range []*Command{{}, {Put: &Put{}}, {Decide: &Decide{}}, {Batch: &Batch{}}, {Decide: &Decide{Batch: &Batch{}}}} {
		entry, err := c.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if want := c.Batch != nil || c.Decide != nil && c.Decide.Batch != nil; HasBatch(entry) != want {
			t.Errorf("HasBatch is %v for %+v", !want, c)
		}
	}
}
