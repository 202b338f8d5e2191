package api

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestSealedBodyEndsOnlyIfItWasSentWhole(t *testing.T) {
	for sent, want := range map[int]error{3: errSealed, 4: io.EOF} {
		g := &guard{r: strings.NewReader("body"), size: 4}
		if _, err := io.ReadFull(g, make([]byte, sent)); err != nil {
			t.Fatal(err)
		}
		g.seal()
		if _, err := g.Read(make([]byte, 1)); !errors.Is(err, want) {
			t.Errorf("after %d bytes: %v, want %v", sent, err, want)
		}
	}
}

func TestJoinedBodyReadsAsItsSlicesDo(t *testing.T) {
	for _, text := range []string{"one", "|one||two|3|", "a|b|a longer one"} {
		var slices [][]byte
		for part := range strings.SplitSeq(text, "|") {
			slices = append(slices, []byte(part))
		}
		if err := iotest.TestReader(newJoinedBody(slices), []byte(strings.ReplaceAll(text, "|", ""))); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}
