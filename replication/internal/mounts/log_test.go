package mounts_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

type steps = []replication.QueuedStep

// newLogApart returns a log for the directories a and b in two partitions, and the split directory wide.
func newLogApart(t *testing.T, setting string) *Log {
	n, _, _ := EncryptedNode(t)
	logSettings[setting](t, n)
	root := BoxRoot(t, n)
	ids := map[string]object.InodeID{"a": DirIn(t, n, root, "a", 1), "b": DirIn(t, n, root, "b", 2), "wide": DirIn(t, n, root, "wide", 1)}
	SplitApart(t, n, ids["wide"])
	return NewLog(t, n, ids)
}

// forFiles returns the steps for twenty names.
func forFiles(build func(name string) steps) (all steps) {
	for i := range 20 {
		all = append(all, build(fmt.Sprint("f", i))...)
	}
	return all
}

func TestJobsTakeOneRun(t *testing.T) {
	for _, setting := range []string{"plain", "versioned"} {
		t.Run(setting, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				l, mode := newLogApart(t, setting), replication.SetAttr{Mode: new(uint32(0o600))}
				// With versions, a job may also create directories for them, and reserve IDs for copies.
				job := func(name string, entries, forVersions int, build func(name string) steps) {
					all := forFiles(build)
					if setting == "versioned" {
						entries += forVersions
					}
					if got := EntriesOf(l.Node, func() { l.WantRuns(1, all...) }); got > entries {
						t.Errorf("%s took %d entries, want up to %d", name, got, entries)
					}
				}
				job("cp", 1, 0, func(f string) steps { return steps{l.File("a/"+f, "1"), l.SetAttr("a/"+f, mode)} })
				job("rsync", 1, 4, func(f string) steps {
					return steps{l.File("a/.tmp", ""), l.Write("a/.tmp", 0, "22"), l.SetAttr("a/.tmp", mode), l.Rename("a/.tmp", "a/"+f)}
				})
				job("cp over", 1, 0, func(f string) steps { return steps{l.Revise("a/" + f), l.Write("a/"+f, 0, "333")} })
				job("echo", 1, 0, func(f string) steps { return steps{l.Revise("a/f0"), l.Append("a/f0", f)} })
				job("cp within", 1, 0, func(f string) steps { return steps{l.File("a/c"+f, ""), l.Copy("a/f1", "a/c"+f, 3)} })
				job("cp -al", 2, 0, func(f string) steps {
					return steps{l.Mkdir("b/" + f), l.Link("a/"+f, "b/"+f+"/link"), l.SetAttr("b/"+f, mode)}
				})
				job("rm of links", 2, 2, func(f string) steps { return steps{l.Unlink("b/" + f + "/link"), l.Rmdir("b/" + f)} })
				job("mv", 2, 1, func(f string) steps { return steps{l.Rename("a/"+f, "b/"+f)} })
				job("cp to a split directory", 4, 0, func(f string) steps { return steps{l.File("wide/"+f, "1")} })
				job("rm in a split directory", 5, 4, func(f string) steps { return steps{l.Unlink("wide/" + f)} })
				WantSound(t, l.Node)
			})
		})
	}
}

func TestVersionsOfOneRunHaveDistinctETags(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		l := newLogApart(t, "versioned")
		l.Send(l.File("a/log", "1"), l.Revise("a/log"), l.Append("a/log", "2"), l.Revise("a/log"), l.Append("a/log", "3"),
			l.Revise("a/log"), l.Append("a/log", "4"), l.Revise("a/log"), l.Revise("a/log"))
		WantVersions(t, l.Node, "a/log 1234", "a/log 123", "a/log 12", "a/log 1")
		page, err := l.Node.Versions(t.Context(), "box", replication.VersionOptions{Limit: 100})
		Must(t, err)
		tags := map[string]bool{}
		for _, v := range page.Versions {
			if v.Key == "a/log" {
				tags[v.Inode.ETag()] = true
			}
		}
		if len(tags) != 4 {
			t.Errorf("four versions have the ETags %v", tags)
		}
	})
}

func TestStepIsRefusedOnlyForWhatItWouldOverwrite(t *testing.T) {
	type other func(ctx context.Context, n *Node, dir, file object.InodeID) error
	chmod := func(ctx context.Context, n *Node, _, file object.InodeID) error {
		return second(n.SetAttr(ctx, file, replication.SetAttr{Mode: new(uint32(0o600))}))
	}
	write := func(offset int64) other {
		return func(ctx context.Context, n *Node, _, file object.InodeID) error {
			return third(n.Write(ctx, file, offset, strings.NewReader("X"), replication.WriteOptions{Size: 1}))
		}
	}
	create := func(ctx context.Context, n *Node, dir, _ object.InodeID) error {
		return third(n.Create(ctx, dir, "new", replication.NewNode{Type: object.TypeRegular}, true))
	}
	truncate := func(l *Log, f string) replication.QueuedStep {
		return l.SetAttr(f, replication.SetAttr{Size: new(int64(2))})
	}
	ranges := func(l *Log, f string) replication.QueuedStep {
		s := l.Write(f, 0, "ab")
		s.Ranges = []replication.Range{{Length: 1}, {Offset: 4, Length: 1}}
		return s
	}
	for _, setting := range []string{"plain", "versioned"} {
		sim.RunSerial(t, func(t *testing.T) {
			l, i := newLogApart(t, setting), 0
			for _, test := range []struct {
				name    string
				other   other
				step    func(l *Log, file string) replication.QueuedStep
				refused bool
			}{
				{"write after chmod", chmod, func(l *Log, f string) replication.QueuedStep { return l.Write(f, 0, "ab") }, false},
				{"write beside a write", write(2), func(l *Log, f string) replication.QueuedStep { return l.Write(f, 0, "ab") }, false},
				{"write over a write", write(1), func(l *Log, f string) replication.QueuedStep { return l.Write(f, 0, "ab") }, true},
				{"ranges around a write", write(2), ranges, false},
				{"ranges over a write", write(4), ranges, true},
				{"append", write(6), func(l *Log, f string) replication.QueuedStep { return l.Append(f, "ab") }, false},
				{"copy of a write", write(0), func(l *Log, f string) replication.QueuedStep { return l.Copy(f, f+"2", 3) }, true},
				{"truncation after chmod", chmod, truncate, false},
				{"truncation beside a write", write(1), truncate, false},
				{"truncation of a write", write(2), truncate, true},
				{"setattr", chmod, func(l *Log, f string) replication.QueuedStep {
					return l.SetAttr(f, replication.SetAttr{UID: new(uint32(1))})
				}, true},
				{"link after chmod", chmod, func(l *Log, f string) replication.QueuedStep { return l.Link(f, f+"3") }, false},
				{"link after a write", write(0), func(l *Log, f string) replication.QueuedStep { return l.Link(f, f+"3") }, true},
				{"unlink", chmod, (*Log).Unlink, true},
				{"rename", write(0), func(l *Log, f string) replication.QueuedStep { return l.Rename(f, "b/moved") }, true},
				{"rename over", write(0), func(l *Log, f string) replication.QueuedStep { return l.Rename(f+"2", f) }, true},
				{"rename to a new name", create, func(l *Log, f string) replication.QueuedStep { return l.Rename(f, f[:len(f)-1]+"new") }, true},
				{"create", create, func(l *Log, f string) replication.QueuedStep { return l.File(f[:len(f)-1]+"new", "") }, true},
			} {
				for _, parent := range []string{"a", "b"} { // in b, the files are in another partition than their names
					i++
					dir := fmt.Sprint(parent, "/", i)
					l.Send(l.Mkdir(dir), l.File("a/x", "123456"), l.File("a/y", "123456"), l.Rename("a/x", dir+"/f"), l.Rename("a/y", dir+"/f2"))
					Must(t, test.other(t.Context(), l.Node, l.IDs[dir], l.IDs[dir+"/f"]))
					sent := steps{l.File(dir+"/before", ""), test.step(l, dir+"/f"), l.File(dir+"/after", "")}
					applied, err := l.Try(false, sent...)
					if Must(t, err); test.refused != (applied.Steps == 1) {
						t.Errorf("%s, %s in %s: %d steps were applied", setting, test.name, parent, applied.Steps)
					} else if test.refused {
						_, err = l.Try(true, sent[1:]...)
						assert.Kind(t, err, object.KindConflict)
					}
				}
			}
			WantSound(t, l.Node)
		})
	}
}

// The inode of a removed file stays until it is reclaimed, and would take the bytes with it.
func TestWriteToAFileThatAnotherClientHasRemovedIsRefused(t *testing.T) {
	for _, setting := range []string{"plain", "versioned"} {
		sim.RunSerial(t, func(t *testing.T) {
			l := newLogApart(t, setting)
			l.Send(l.File("a/appended", "1"), l.File("a/written", "1"))
			for _, name := range []string{"appended", "written"} {
				Must(t, second(l.Node.Put(t.Context(), "box", "a/"+name, strings.NewReader("put"), replication.PutOptions{Size: 3})))
			}
			for _, step := range (steps{l.Append("a/appended", "2"), l.Write("a/written", 1, "2")}) {
				if _, err := l.Try(false, step); err == nil {
					t.Errorf("%s: a step with the range %v was applied", setting, step.Ranges)
				}
			}
		})
	}
}

func TestStepSetsItsOwnTimes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		l := newLogApart(t, "plain")
		ranges := l.Write("a", 0, "ab")
		ranges.Ranges = []replication.Range{{Length: 1}, {Offset: 4, Length: 1}}
		sent := steps{l.File("a/f", "1"), l.Append("a/f", "2"), ranges, l.Link("a/f", "b/g"), l.Rename("b/g", "wide/h"), l.Unlink("wide/h")}
		sent[2].Inode, sent[2].Seen = sent[0].Inode, sent[0].Seen
		for i, s := range sent {
			s.At -= int64(10*time.Second) - int64(i)
			inodes := l.Send(s).Inodes
			file := slices.IndexFunc(inodes, func(n *object.Inode) bool { return n.ID == s.Inode })
			if file < 0 || inodes[file].Ctime != s.At {
				t.Errorf("step %d at %d has left %+v", i, s.At, inodes)
			}
		}
		merged := l.File("a/merged", "1")
		merged.Ctime = merged.At + 7
		if inodes := l.Send(merged).Inodes; inodes[0].Ctime != merged.At || inodes[1].Ctime != merged.Ctime {
			t.Errorf("a create has left the ctimes %d and %d", inodes[0].Ctime-merged.At, inodes[1].Ctime-merged.At)
		}
		late := l.Unlink("a/f")
		late.At -= int64(time.Minute)
		if dir := l.Send(late).Inodes[0]; dir.Mtime != late.At || dir.Ctime == late.At {
			t.Errorf("a step at %d has left the mtime %d and the ctime %d", late.At, dir.Mtime, dir.Ctime)
		}
	})
}

func TestLogCreatesEveryTypeInADirectoryThatWasSplitSince(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		l := newLogApart(t, "plain")
		l.Send(l.File("a/first", "")) // it begins the directory's trail, as a claim would
		var sent steps
		for fileType := object.TypeRegular; fileType <= object.TypeBlockDevice; fileType++ {
			sent = append(sent, l.Create(fmt.Sprint("a/", int(fileType)), replication.NewNode{Type: fileType, Target: "target"}))
		}
		SplitApart(t, l.Node, l.IDs["a"])
		l.Send(append(sent, l.SetAttr("a", replication.SetAttr{Mode: new(uint32(0o700))}))...)
		for _, s := range sent {
			var claim namespace.Claim
			n, err := l.Node.Lookup(l.Context(s, false), s.Dir, s.Name)
			Must(t, err)
			Must(t, l.Node.Parts.Coord.InView(t.Context(), n.ID.Partition(), func(v *namespace.View) (err error) {
				claim, err = v.Claim(n.ID)
				return err
			}))
			if n.ID != s.Inode || n.Type != s.Node.Type || n.IsDir() != claim.Whole {
				t.Errorf("%+v has the claim %+v", n, claim)
			}
		}
		WantSound(t, l.Node)
	})
}

func TestLogReportsTheEventsOfSingleRequests(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		l, r := newLogApart(t, "plain"), NewReceiver(t)
		l.Send(l.File("a/old", "1"), l.File("a/edited", "1"), l.File("a/moved", "1"), l.File("a/linked", "1"))
		r.Tell(t, l.Node, "box", nil)
		l.Send(l.File("a/.tmp", "22"), l.Rename("a/.tmp", "a/old"), l.Revise("a/edited"), l.Append("a/edited", "22"),
			l.Rename("a/moved", "b/moved"), l.Link("a/linked", "wide/link"), l.Unlink("a/linked"), l.Mkdir("b/sub"))
		r.Wait(t, "ObjectCreated:Copy a/old 2", "ObjectCreated:Put a/edited 3", "ObjectCreated:Copy b/moved 1", "ObjectRemoved:Delete a/moved",
			"ObjectCreated:Copy wide/link 1", "ObjectRemoved:Delete a/linked", "ObjectCreated:Put b/sub/ 0")
	})
}

func TestQuotaRefusesOnlyTheStepThatExceedsIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		l := newLogApart(t, "plain")
		LimitBox(t, []*Node{l.Node}, replication.Quota{Bytes: 100_000})
		sent := steps{l.File("a/1", "1"), l.File("a/2", "2"), l.File("a/large", strings.Repeat("x", 200_000)), l.File("a/3", "3")}
		applied, err := l.Try(false, sent...)
		if Must(t, err); applied.Steps != 2 {
			t.Fatalf("%d steps were applied", applied.Steps)
		}
		_, err = l.Try(true, sent[2:]...)
		assert.Kind(t, err, object.KindQuota)
		NoChunksLeft(t, l.Node)
	})
}

func TestFullLogOfLargeStepsIsApplied(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NodeOf(t, 2)
		logSettings["versioned"](t, n)
		l, content := NewLog(t, n, nil), strings.Repeat("x", object.MaxInline)
		var sent steps
		for i := range 300 {
			name := fmt.Sprint(i)
			sent = append(sent, l.File(name, content), l.Revise(name), l.Write(name, 1, "y"))
		}
		if runs := l.Send(sent...).Runs; len(runs) > 10 {
			t.Errorf("it took %d runs", len(runs))
		}
		WantSound(t, l.Node)
	})
}

// The entry of a retry is applied without a response. It has ended before a step whose body it carried.
func TestLostResponseLeavesNoStepWithoutItsContent(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		l, large := newLogApart(t, "plain"), strings.Repeat("x", 2*object.MaxInline)
		sent := steps{l.File("a/f", large), l.Write("a/f", 0, "y"), l.File("a/g", large)}
		lift := Intercept(t, l.Node, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			r, err := send()
			if cmd.Batch.IsRun() && cmd.Token.Seq == sent[0].Seq {
				return nil, object.Errorf(object.KindTimeout, "the response was lost")
			}
			return r, err
		})
		applied, err := l.Try(true, sent...)
		Must(t, err)
		if lift(); applied.Steps < len(sent) {
			l.Send(sent[applied.Steps:]...)
		}
		if FileContent(t, l.Node, l.IDs["a/f"]) != "y"+large[1:] || FileContent(t, l.Node, l.IDs["a/g"]) != large {
			t.Error("a file lacks its content")
		}
	})
}
