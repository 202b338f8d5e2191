package object

import (
	"errors"
	"fmt"
	"testing"
)

func TestErrorKeepsItsIdentityThroughWithOp(t *testing.T) {
	sentinel := Errorf(KindStale, "gone")
	err := WithOp(WithOp(fmt.Errorf("waiting: %w", sentinel), "put", "", ""), "", "bucket", "key")
	for name, c := range map[string]struct {
		target error
		want   bool
	}{
		"its original":          {sentinel, true},
		"its kind":              {&Error{Kind: KindStale}, true},
		"another kind":          {&Error{Kind: KindTimeout}, false},
		"the same text":         {Errorf(KindStale, "gone"), false},
		"a cause of other kind": {&Error{Kind: KindTimeout, Err: sentinel.Err}, false},
	} {
		if got := errors.Is(err, c.target); got != c.want {
			t.Errorf("errors.Is with %s returns %v", name, got)
		}
	}
}
