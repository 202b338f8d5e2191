package arena

import (
	"bytes"
	"log/slog"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// newFile returns the file of a journal, and the function that starts its next worker.
func newFile(t *testing.T) (file int, open func() *Arena) {
	file, err := shm.Create("journal")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(file) })
	return file, func() *Arena {
		j, err := journal.Open(file, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		return New(j)
	}
}

// Buffers that overlap, a wrong sum and a page that is discarded too early would all show as other bytes.
func TestBuffersKeepTheirBytesThroughCrashes(t *testing.T) {
	_, open := newFile(t)
	rapid.Check(t, func(t *rapid.T) {
		type held struct {
			*Buffer
			want []byte
		}
		a, all, fill := open(), []*held{}, byte(0)
		pick := func(t *rapid.T) *held {
			if len(all) == 0 {
				t.Skip()
			}
			return rapid.SampledFrom(all).Draw(t, "buffer")
		}
		data := func(t *rapid.T, most int) []byte {
			fill++
			return bytes.Repeat([]byte{fill}, rapid.IntRange(0, min(most, 20_000)).Draw(t, "bytes"))
		}
		t.Repeat(map[string]func(*rapid.T){
			"get": func(t *rapid.T) { all = append(all, &held{Buffer: a.Get(1 << rapid.IntRange(0, 23).Draw(t, "power"))}) },
			"append": func(t *rapid.T) {
				b := pick(t)
				p := data(t, cap(b.Bytes())-len(b.want))
				b.Append(p)
				b.want = append(b.want, p...)
			},
			"overwrite": func(t *rapid.T) {
				b := pick(t)
				at := rapid.IntRange(0, len(b.want)).Draw(t, "at")
				p := data(t, len(b.want)-at)
				b.Overwrite(at, p)
				copy(b.want[at:], p)
			},
			"copy": func(t *rapid.T) {
				b := pick(t)
				all = append(all, &held{b.Copy(len(b.want)), slices.Clone(b.want)})
			},
			"release": func(t *rapid.T) {
				b := pick(t)
				b.Release()
				all = slices.DeleteFunc(all, func(other *held) bool { return other == b })
			},
			"trim": func(*rapid.T) { trimFully(a) },
			"crash": func(t *rapid.T) {
				a = open()
				for _, b := range all {
					if b.Buffer = a.Adopt(b.Saved(), false); b.Buffer == nil {
						t.Fatal("a buffer counts as damaged")
					}
				}
			},
			"": func(t *rapid.T) {
				for _, b := range all {
					if !bytes.Equal(b.Bytes(), b.want) {
						t.Fatalf("the buffer %+v has other bytes", b.Saved())
					}
				}
			},
		})
	})
}

func trimFully(a *Arena) {
	for range idleTrims + 1 {
		a.Trim()
	}
}

func TestFreeMemoryReturnsToTheSystem(t *testing.T) {
	file, open := newFile(t)
	taken := func() int64 {
		var st unix.Stat_t
		if err := unix.Fstat(file, &st); err != nil || st.Mode&0o077 != 0 {
			t.Fatalf("the mode is %o: %v", st.Mode, err)
		}
		return st.Blocks * 512
	}
	a, buffers := open(), []*Buffer{}
	for range 20 {
		buffers = append(buffers, a.Get(1<<20))
		buffers[len(buffers)-1].Append(bytes.Repeat([]byte{1}, 1<<20))
	}
	for _, b := range buffers[1:] {
		b.Release()
	}
	if a.Trim(); taken() < 20<<20 || a.Bytes() < 20<<20+maxHeadroom {
		t.Errorf("a busy arena takes %d bytes, and counts %d", taken(), a.Bytes())
	}
	if trimFully(a); taken() > 3<<19 || a.Bytes() != 1<<20+headroomStep {
		t.Errorf("an idle arena takes %d bytes, and counts %d", taken(), a.Bytes())
	}
	if trimFully(open()); taken() > 1<<19 {
		t.Errorf("what no successor has adopted takes %d bytes", taken())
	}
}

func TestAdoptRefusesWhatNoWorkerHasSaved(t *testing.T) {
	_, open := newFile(t)
	saved := open().Get(1024).Saved()
	for name, change := range map[string]func(*journal.Bytes){
		"twice": func(*journal.Bytes) {}, "a part": func(v *journal.Bytes) { v.Address, v.Capacity = v.Address+512, 512 },
		"around it": func(v *journal.Bytes) { v.Capacity = 2048 }, "in no block": func(v *journal.Bytes) { v.Address += MaxBytes },
		"unaligned": func(v *journal.Bytes) { v.Address += 1025 }, "too long": func(v *journal.Bytes) { v.Address, v.Length = v.Address+1024, 1025 },
	} {
		a, other := open(), saved
		if change(&other); a.Adopt(saved, false) == nil || a.Adopt(other, false) != nil || !a.Journal().IsDamaged() {
			t.Errorf("%s: it was adopted", name)
		}
	}
}
