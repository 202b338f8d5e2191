package journal

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var quiet = slog.New(slog.DiscardHandler)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fileWith returns a file of package shm that begins with some bytes.
func fileWith(t testing.TB, data []byte) *os.File {
	fd, err := shm.Create("test")
	check(t, err)
	f := os.NewFile(uintptr(fd), "journal")
	t.Cleanup(func() { f.Close() })
	_, err = f.Write(data)
	check(t, err)
	check(t, f.Truncate(shm.SegmentBytes))
	return f
}

func open(t testing.TB, f *os.File) *Journal {
	j, err := Open(int(f.Fd()), quiet)
	check(t, err)
	return j
}

// loaded is open without its checks, which refuse the step of unsentSamples.
func loaded(t testing.TB, f *os.File) *Journal {
	j, err := attach(int(f.Fd()), quiet)
	check(t, err)
	t.Cleanup(j.memory.Close)
	j.load()
	return j
}

// samples has a value of each kind, as testdata/version1 does.
func samples() []Value {
	at, lock := object.Spot{Dir: 5, Name: "caf\xe9"}, object.Lock{Class: object.LockPOSIX, Owner: 1 << 63, Exclusive: true, First: 3, Last: object.LastByte, PID: 4}
	inode := object.Inode{ID: 1, Parent: 2, Bucket: 3, Version: 4, Type: object.TypeSymlink, Mode: 5, UID: 6, GID: 7, Nlink: 8, VersionLinks: 9, Rdev: 10,
		Size: 11, Blocks: 12, Atime: -13, Mtime: 14, Ctime: 15, Btime: 16, Target: "t", Xattrs: map[string][]byte{"user.a": {0}, "user.b": {1}}}
	snapshot, failure := SnapshotNode{"box", "s", "a/", 1, 2, 3, inode}, Error{object.KindQuota, "full"}
	return []Value{
		&Origin{1, "init", 2, 3, 4, []string{"sync"}, true, false, true, "box", "p", 5, inode, snapshot, "ana", "write", false, true, ""},
		&Node{1, 2, 3, 4, [3]uint32{5, 6, 7}, []IssuedName{{at, 8}}, 9},
		&Opened{1, 2, 3, 4, 5, true, false, true},
		&Synthetic{1, 2, true, 3, 4, "n", "v", 5, snapshot},
		&Replayer{1, 2},
		&Walks{[]Walk{{1, "call", -2, 3, 4, true}}, []Walk{{Thread: 5}}, []Walk{{Found: 6}}},
		&Session{object.ClientID{1, 200}, object.ClientID{2}, 3, 4, []object.ClientID{{5}}, true},
		&Inode{1, []object.Spot{at}, true, false, object.TypeFIFO, 2, 3, 4},
		&File{ID: 1, Size: 2, Mode: 3, UID: 4, GID: 5, Version: 6, Ticket: 7, Losses: 8, LossesAtOpen: 9, LossesSeen: 10, Reported: 2, Lost: failure},
		&Handle{1, 2, true, false, true, false, 3, 4, 0},
		&Listing{1, 2, Place{3, "a", false}, []Place{{4, "b/", true}}, false},
		&Locks{1, []object.Lock{lock}, []object.Lock{{Owner: 2}}, []object.Lock{{Owner: 3}}, []LockOwner{{4, 5}}, nil, nil, false},
		&LostCall{1, at, true, false, 2, 3, false, true, false, 0, false, false, false},
		&Losses{true},
		&Dropped{{1, failure}, {Count: 2}},
		&Publication{1, object.ClientID{2}, `{"draft":"3"}`, false},
		&StaleName{at},
		&LastKnown{inode, 1, 2, 3, 4},
	}
}

// stored returns the journal's values of the same kind as one.
func stored(j *Journal, like Value) (values []Value) {
	for _, r := range j.inherited[like.kind()] {
		v := reflect.New(reflect.TypeOf(like).Elem()).Interface().(Value)
		Decode(j.value(r), v)
		values = append(values, v)
	}
	return values
}

// The fixture is never written again. A new version gets one of its own.
func TestJournalOfVersion1Opens(t *testing.T) {
	file := fileWith(t, nil)
	written := open(t, file)
	for _, v := range samples() {
		written.Put(new(Record), v)
	}
	fixture, err := os.ReadFile("testdata/version1")
	check(t, err)
	recorded, err := attach(int(fileWith(t, fixture).Fd()), quiet)
	check(t, err)
	for _, r := range recorded.scan() { // they have no checksums
		k := kind(recorded.label(r).Load() >> lengthBits)
		recorded.inherited[k] = append(recorded.inherited[k], r)
	}
	successor := open(t, file)
	for _, j := range []*Journal{recorded, successor} {
		for _, want := range samples() {
			if got := stored(j, want); !reflect.DeepEqual(got, []Value{want}) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
	}
	if successor.NewID() <= written.NewID() {
		t.Error("a successor repeats an ID")
	}
}

// No fixture has these kinds.
func TestLaterKindsKeepTheirEncoding(t *testing.T) {
	for encoded, v := range map[string]Value{"\x14\x05write\x02/f": &CrashLoss{"write", "/f"}, "\x15\xac\x02": &Reverted{300},
		"\x16\x07\x02\x08\x09": &Omitted{7, []uint64{8, 9}}, "\x17\x01b\x01\x01a": &Cluster{"b", []string{"a"}}} {
		if got := append([]byte{byte(v.kind())}, Encode(v)...); string(got) != encoded {
			t.Errorf("%+v is %q, want %q", v, got, encoded)
		}
	}
}

func TestUsersAndConditionsAreRecorded(t *testing.T) {
	for _, want := range []Value{&File{ID: 1, Seen: 2, User: 3, Late: true, Tail: 4, Moved: 5}, &Handle{ID: 1, User: 2}, &Step{Number: 1, User: 2, Tail: new(int64(0))},
		&LostCall{Number: 1, User: 2, Content: true}, &LostCall{Number: 1, Withheld: true, Dropped: true}} {
		got := reflect.New(reflect.TypeOf(want).Elem()).Interface().(Value)
		if Decode(Encode(want), got); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestOriginEndsWithItsCluster(t *testing.T) {
	if got := string(Encode(&Origin{Cluster: "id"})); !strings.HasSuffix(got, "\x02id") {
		t.Errorf("the origin is %q", got)
	}
}

// unsentSamples has a value of each kind that samples lacks or has fewer fields of, as testdata/version1-unsent does.
func unsentSamples() []Value {
	token, data, span := Token{object.ClientID{1, 200}, 2, 3}, Bytes{4, 128, 5, 6}, Span{7, 8}
	attr := Attr{new(uint32(1)), new(uint32(0)), nil, new(int64(2)), new(int64(-3)), nil}
	return []Value{
		&File{1, 2, 3, 4, 5, 6, 7, true, 8, 9, 10, 2, Error{}, 11, 12, true, false, true, false, 0, 0, false, 0, 0},
		&Dropped{2: {Count: 3}},
		&Layer{1, 2, -1, 3, 4, 5, 6, attr, 7, true, Progress{1, 2, true, false, true, false, token, true, false, 3, span, 4, false}},
		&Extent{1, 2, true, data}, &Breaks{1, []int{2, 3}}, &Overwrite{1}, &Spans{1, 2, 3, []Span{span}}, &Draft{1, 2, -1, 3},
		&Step{1, "op", "a", "b", "c", "d", "e", 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, attr, []Span{span}, data, true, false, true, 15,
			object.TypeSymlink, 16, 17, 18, 19, 20, "f", true, true, 0, nil},
		&Log{1, []StepToken{{2, token}}},
		&Call{1, 2, token, "{}"}, &Holder{"a", "b", 1, 2}, &Grant{"a"}, &Discarding{}, &Failure{1, Error{2, "a"}},
		&Thread{1, Walks{Retries: []Walk{{Thread: 2}}}, Walks{Grants: []Walk{{Found: 3}}}},
		&Locks{File: 1, Releasing: []object.Lock{{Owner: 2, Last: 3}}},
	}
}

func TestUpgradesWithoutChangesReuseTheBlocks(t *testing.T) {
	file := fileWith(t, nil)
	var segments []int
	for range 3 {
		j := open(t, file)
		first, _ := j.NewBlock()
		second, _ := j.NewBlock()
		if first.Address == second.Address || j.IsDamaged() {
			t.Fatal("the blocks are the same, or the journal is damaged")
		}
		copy(second.Data[len(second.Data)/2:], bytes.Repeat([]byte{1}, shm.SegmentBytes))
		j.SealEmpty()
		segments = append(segments, len(j.memory.Segments))
	}
	if segments[2] != segments[0] {
		t.Errorf("the file has had %v segments", segments)
	}
}

// The fixture is never written again either.
func TestUnsentChangesOfVersion1Open(t *testing.T) {
	const path = "testdata/version1-unsent"
	file := fileWith(t, nil)
	written := open(t, file)
	for _, v := range unsentSamples() {
		written.Put(new(Record), v)
	}
	if os.Getenv("BUCKETDB_RECORD_FIXTURE") != "" {
		check(t, os.WriteFile(path, written.header[:written.end], 0o644))
	}
	fixture, err := os.ReadFile(path)
	check(t, err)
	for _, j := range []*Journal{loaded(t, fileWith(t, fixture)), loaded(t, file)} {
		for _, want := range unsentSamples() {
			if got := stored(j, want); !reflect.DeepEqual(got, []Value{want}) || j.IsDamaged() {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
	}
}

func TestEachChangedByteIsDamageOrHarmless(t *testing.T) {
	fixture, err := os.ReadFile("testdata/version1-unsent")
	check(t, err)
	file := fileWith(t, nil)
	for at := range fixture {
		changed := slices.Clone(fixture)
		changed[at] ^= 0x11
		check(t, errors.Join(file.Truncate(0), file.Truncate(shm.SegmentBytes)))
		_, err := file.WriteAt(changed, 0)
		check(t, err)
		j := loaded(t, file)
		for _, want := range unsentSamples() {
			if got := stored(j, want); !reflect.DeepEqual(got, []Value{want}) && (len(got) > 0 || !j.IsDamaged()) {
				t.Errorf("with byte %d changed, it has %+v", at, got)
			}
		}
		if j.IsDamaged() != loaded(t, file).IsDamaged() {
			t.Errorf("with byte %d changed, the next successor judges otherwise", at)
		}
	}
}

func TestNoJournalPassesToOrFromRelease040(t *testing.T) {
	fixture, err := os.ReadFile("testdata/version1")
	check(t, err)
	if err := CheckWorker(int(fileWith(t, fixture).Fd())); err != errOlder {
		t.Errorf("the check of its worker returns %v", err)
	}
	file := fileWith(t, nil)
	j := open(t, file)
	check(t, CheckWorker(int(file.Fd())))
	if j.SealEmpty(); j.word(wordConditions).Load() == 0 {
		t.Error("release 0.4.0 would take the journal over")
	}
}

func TestJournalWithBatchesIsRefusedAndKept(t *testing.T) {
	file := fileWith(t, nil)
	j := open(t, file)
	j.Put(new(Record), &Step{Number: 1, InBatch: true})
	before := slices.Clone(j.header[:j.end])
	if _, err := Open(int(file.Fd()), quiet); err != errBatches {
		t.Errorf("opening it returns %v", err)
	}
	if !bytes.Equal(j.header[:j.end], before) {
		t.Error("the journal has changed")
	}
}

// Each Tx gives two records the same number, and replaces one of them twice.
func TestKillLeavesEachTxWholeOrNotAtAll(t *testing.T) {
	const records, childEnv = 8, "JOURNAL_TEST_CHILD"
	textOf := func(number uint64) string { return strings.Repeat(fmt.Sprint(number%10), int(number%5*20)) }
	if os.Getenv(childEnv) != "" {
		tx := Tx{Journal: open(t, os.NewFile(3, "journal"))}
		var own [records]Record
		for record, v := range Inherited[Call](tx.Journal) {
			own[v.ID] = record
		}
		for i := uint64(0); ; i += 2 {
			tx.Put(&own[i%records], &Call{})
			for _, id := range []uint64{i % records, i%records + 1} {
				tx.Put(&own[id], &Call{ID: id, Result: i, Request: textOf(i)})
			}
			if tx.Commit(); i == records {
				fmt.Print("!")
			}
		}
	}
	file := fileWith(t, nil)
	for range 100 {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env, child.ExtraFiles = append(os.Environ(), childEnv+"=1"), []*os.File{file}
		out, err := child.StdoutPipe()
		check(t, err)
		check(t, child.Start())
		_, err = out.Read(make([]byte, 1))
		check(t, err)
		check(t, child.Process.Kill())
		_ = child.Wait()
		j, byID := open(t, file), map[uint64]Call{}
		found := maps.Collect(Inherited[Call](j))
		for _, v := range found {
			byID[v.ID] = v
		}
		for id, v := range byID {
			if v.Request != textOf(v.Result) || v.Result != byID[id^1].Result {
				t.Fatalf("a change is torn: %+v", byID)
			}
		}
		if len(found) != records || len(byID) != records || j.IsDamaged() {
			t.Fatalf("the records are %+v, and damaged: %t", found, j.IsDamaged())
		}
	}
}

func TestJournalGrowsAndReusesCells(t *testing.T) {
	file := fileWith(t, nil)
	value, size := &Call{Request: strings.Repeat("x", 100_000)}, int64(0)
	for round := range 3 {
		j, found := open(t, file), 0
		for record, v := range Inherited[Call](j) {
			if j.Remove(&record); v == *value {
				found++
			}
		}
		for range 30 {
			j.Put(new(Record), value)
		}
		if round > 0 && (found != 30 || j.Bytes() != size) {
			t.Errorf("%d records were found, and the size went from %d to %d", found, size, j.Bytes())
		}
		size = j.Bytes()
	}
}

func TestIncompleteJournalIsRefused(t *testing.T) {
	file := fileWith(t, nil)
	open(t, file).Put(new(Record), &Call{Request: strings.Repeat("x", shm.SegmentBytes)})
	if _, err := Open(int(file.Fd()), quiet); err == nil || !strings.Contains(err.Error(), "incomplete") {
		t.Errorf("got %v", err)
	}
}

func FuzzOpen(f *testing.F) {
	fixture, err := os.ReadFile("testdata/version1")
	check(f, err)
	f.Add(fixture)
	fixture, err = os.ReadFile("testdata/version1-unsent")
	check(f, err)
	f.Add(fixture)
	f.Add(bytes.Repeat([]byte{0xff}, 100))
	f.Fuzz(func(t *testing.T, data []byte) {
		j, err := Open(int(fileWith(t, data).Fd()), quiet)
		if err != nil {
			return
		}
		for _, like := range append(samples(), unsentSamples()...) {
			for _, v := range stored(j, like) {
				again := reflect.New(reflect.TypeOf(v).Elem()).Interface().(Value)
				if Decode(Encode(v), again); !reflect.DeepEqual(again, v) {
					t.Errorf("%+v becomes %+v", v, again)
				}
			}
		}
	})
}
