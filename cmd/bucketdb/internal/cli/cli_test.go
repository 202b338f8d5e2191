package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestQuoteIsReadBackByAShell(t *testing.T) {
	for name, want := range map[string]string{"ü 👩\u200d💻 \\n": "ü 👩\u200d💻 \\n", "\xff\t\\": `$'\xff\t\\'`, "$'a'": `$'$\'a\''`} {
		if got := Quote(name); got != want {
			t.Errorf("%q is printed as %s, want %s", name, got, want)
		}
	}
}

func TestFormatGivesEachJoinedErrorOneLine(t *testing.T) {
	joined := fmt.Errorf("both: %w", errors.Join(errors.New("a\nb"), errors.New("c")))
	if got, want := Format(joined), "bucketdb: both: a\\nb\nc\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProgressSkipsOnlyErrorsOfOneEntry(t *testing.T) {
	var out strings.Builder
	p, full := NewProgress(&out, "cp", false), object.Errorf(object.KindNoSpace, "full")
	if p.SkipOrEnd(t.Context(), "a", full) != full || p.SkipError("") != nil {
		t.Error("a full disk was skipped")
	}
	for _, err := range []error{nil, Advise(errors.New("denied"), "Log in."), EntryError{full}} {
		if err := p.SkipOrEnd(t.Context(), "b\n", err); err != nil {
			t.Errorf("%v ended the run", err)
		}
	}
	const want = "skipping $'b\\n': denied\nskipping $'b\\n': full\nbucketdb: 2 of the entries were skipped; done\n  Log in.\n"
	if got := out.String() + Format(p.SkipError("done")); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAdviceNamesNoRESTCall(t *testing.T) {
	call := regexp.MustCompile(`\b(GET|PUT|POST|PATCH|DELETE) [/?]`)
	for kind := range object.Kind(100) {
		err := &object.Error{Kind: kind, Err: &api.Problem{Hint: api.Hint(kind)}}
		if advice := Advice(err); call.MatchString(advice) {
			t.Errorf("%v: %s", kind, advice)
		}
	}
}

func TestAdviceToResumeIsASentenceOfItsOwn(t *testing.T) {
	for _, earlier := range []string{"ask its owner", "ask its owner."} {
		err := AdviseResume(Advise(errors.New("denied"), "%s", earlier))
		if got := Advice(err); got != "ask its owner. Run the same command again to resume." {
			t.Errorf("after %q: %q", earlier, got)
		}
	}
}
