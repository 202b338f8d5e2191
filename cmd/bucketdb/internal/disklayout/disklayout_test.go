package disklayout

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const tib = 1 << 40

// disksOf returns the disks /d1, /d2 and so on, with sizes in TiB.
func disksOf(sizes ...int64) (disks []Disk) {
	for i, size := range sizes {
		disks = append(disks, Disk{Path: fmt.Sprintf("/d%d", i+1), Size: size * tib})
	}
	return disks
}

func TestChoicesDependOnTheNumberOfDisks(t *testing.T) {
	const one, three, six = `1 "" 3`, `3 "" 3`, `6 "rs:4+2" 5`
	for count, want := range map[int][]string{0: nil, 1: {one}, 2: {one}, 3: {one, three}, 5: {one, three}, 6: {one, three, six}, 24: {one, three, six}} {
		var got []string
		for _, l := range Choices(disksOf(slices.Repeat([]int64{4}, count)...)) {
			got = append(got, fmt.Sprintf("%d %q %d", len(l.Nodes), l.Scheme, l.RF))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%d disks: got %q, want %q", count, got, want)
		}
	}
}

func TestShardSchemeFitsItsNodes(t *testing.T) {
	scheme, err := object.ParseScheme(shardScheme)
	if data, parity := scheme.Split(); err != nil || data != dataShards || data+parity != shardNodes || shardRF != 2*parity+1 {
		t.Errorf("%s is %d+%d: %v", shardScheme, data, parity, err)
	}
}

func TestNodesHaveTheirMetadataOnTheirLargestDisk(t *testing.T) {
	got := Choices(disksOf(1, 8, 3, 4))[1].Nodes
	want := []Node{
		{Metadata: "/d3", Disks: []string{"/d1", "/d3"}, Weight: 25, Size: 4 * tib},
		{Metadata: "/d2", Disks: []string{"/d2"}, Weight: 50, Size: 8 * tib},
		{Metadata: "/d4", Disks: []string{"/d4"}, Weight: 25, Size: 4 * tib},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestTradingEvensOutWhatTheGreedyRuleLeaves(t *testing.T) {
	// The greedy rule alone gives 11, 8 and 8.
	for _, n := range Choices(disksOf(5, 5, 4, 4, 3, 3, 3))[1].Nodes {
		if n.Size != 9*tib {
			t.Errorf("%v have %d TiB, want 9", n.Disks, n.Size/tib)
		}
	}
}

func TestEveryDiskBelongsToOneNode(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		sizes := make([]int64, 1+random.IntN(40))
		largest := 1 + random.Int64N(30)
		for i := range sizes {
			sizes[i] = random.Int64N(largest) // zero too
		}
		for _, l := range Choices(disksOf(sizes...)) {
			var dealt []string
			for _, n := range l.Nodes {
				dealt = append(dealt, n.Disks...)
				if !slices.Contains(n.Disks, n.Metadata) || n.Weight < 1 || n.Size-l.smallest() > slices.Max(sizes)*tib {
					t.Fatalf("%v: bad node %+v", sizes, n)
				}
			}
			slices.Sort(dealt)
			if len(dealt) != len(sizes) || len(slices.Compact(dealt)) != len(sizes) || !slices.Contains([]int{1, 3, 6}, len(l.Nodes)) {
				t.Fatalf("%v: bad layout %+v", sizes, l)
			}
		}
	}
}

func TestDescribeStatesCostsAndRisks(t *testing.T) {
	equal, unequal := Choices(disksOf(4, 4, 4, 4, 4, 4)), Choices(disksOf(8, 4, 4, 4, 4, 1))
	for _, c := range []struct {
		layout Layout
		want   []string
		uneven bool
	}{
		{Choices(disksOf(4))[0], []string{"All 4.0 TiB", "576.0 MiB of memory", "neither a dead disk"}, false},
		{equal[0], []string{"All 24.0 TiB", "576.0 MiB of memory", "survives no dead disk"}, false},
		{equal[1], []string{"three copies", "8.0 TiB of 24.0 TiB", "1.7 GiB of memory", "With one dead disk"}, false},
		{equal[2], []string{"rs:4+2", "16.0 TiB of 24.0 TiB", "3.4 GiB of memory", "With any two"}, false},
		{unequal[1], []string{"8.0 TiB of 25.0 TiB", "1.0 TiB stay unused"}, true},
		{unequal[2], []string{"4.0 TiB of 25.0 TiB", "19.0 TiB stay unused"}, true},
	} {
		text := c.layout.Describe()
		for _, want := range append(c.want, "the loss of the machine") {
			if !strings.Contains(text, want) {
				t.Errorf("%q lacks %q", text, want)
			}
		}
		if strings.Contains(text, "unused") != c.uneven {
			t.Errorf("uneven is %v, but the text is %q", c.uneven, text)
		}
	}
}
