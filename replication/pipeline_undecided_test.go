package replication

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These tests let a change meet a save that is undecided or overtaken.

// The loser of a race prepares its transaction on a file that is a version by then, and aborts it.
func TestAbortedChangeLeavesAVersionProtected(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx := t.Context()
		for name, change := range map[string]func(p arrangement, key, version string) error{
			"put": func(_ arrangement, key, _ string) error {
				_, err := n.Put(ctx, "box", key, strings.NewReader("loser"), PutOptions{Size: 5})
				return err
			},
			"unlink":      func(p arrangement, _, _ string) error { return n.Unlink(ctx, p.dir, "f") },
			"rename":      func(p arrangement, _, _ string) error { return n.Rename(ctx, p.dir, "f", p.dir, "h", RenameFlags{}) },
			"rename over": func(p arrangement, _, _ string) error { return n.Rename(ctx, p.dir, "g", p.dir, "f", RenameFlags{}) },
			"purge": func(_ arrangement, key, version string) error {
				_, err := n.DeleteVersion(ctx, "box", key, version)
				return err
			},
		} {
			if how == "together" && name == "put" { // its entry saves whichever version it finds
				continue
			}
			p, key := arrange(t, n, how, name), name+"/f"
			version := currentVersion(t, n, key)
			const planning, overtaking, lost, aborted = 0, 1, 2, 3
			var phase atomic.Int32
			watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
				switch begins := c.Prepare != nil && c.Prepare.Tx == (namespace.TxID{}) || c.Batch != nil; {
				case begins && phase.CompareAndSwap(planning, overtaking):
					mustPut(t, n, key, []byte("winner"))
					phase.Store(lost)
				case begins && phase.CompareAndSwap(lost, aborted):
					must(t, p.write(ctx, 0, "x"))
					if got := p.history(); !strings.HasPrefix(got, "f winner, f f, ") {
						t.Errorf("%s: the versions are %s", name, got)
					}
				}
				return propose()
			})
			if must(t, change(p, key, version)); phase.Load() != aborted {
				t.Errorf("%s has made no second attempt", name)
			}
		}
	})
}

// withVersionsApart runs a test in which every save is a transaction.
func withVersionsApart(t *testing.T, test func(p arrangement)) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		test(arrange(t, n, "versions apart", "d"))
		settleAll(t, n)
		wantSound(t, n)
	})
}

// beforeDecision calls do once, when a transaction is prepared.
func (p arrangement) beforeDecision(do func()) {
	beforeEntry(p.n, func(c *namespace.Command) bool { return c.Decide != nil }, do)
}

func TestMountRetentionDoesNotRelyOnAnUndecidedCopy(t *testing.T) {
	withVersionsApart(t, func(p arrangement) {
		retainMounts(p.T, p.n)
		p.beforeDecision(func() { must(p, p.write(clientSession(p.T)(), 0, "q")) })
		must(p, p.write(clientSession(p.T)(), 0, "x"))
		p.want("f x, f q, " + arranged)
	})
}

func TestCopyHasTheMetadataThatWasSetBeforeItsDecision(t *testing.T) {
	withVersionsApart(t, func(p arrangement) {
		ctx, version := p.Context(), currentVersion(p.T, p.n, "d/f")
		must(p, p.n.LinkObject(ctx, "box", "d/f", "box", "other"))
		p.beforeDecision(func() {
			_, err := p.n.SetAttr(ctx, p.f, SetAttr{ContentType: new("a/b")})
			must(p, err)
		})
		must(p, p.n.Unlink(ctx, p.dir, "f"))
		saved, err := p.n.StatVersion(ctx, "box", "d/f", version)
		if must(p, err); saved.Inode.ContentType != "a/b" {
			p.Errorf("the version has the content type %q", saved.Inode.ContentType)
		}
	})
}

func TestLinkDuringASaveIsNoNameOfTheVersion(t *testing.T) {
	withVersionsApart(t, func(p arrangement) {
		ctx, version := p.Context(), currentVersion(p.T, p.n, "d/f")
		p.beforeDecision(func() {
			_, err := p.n.Link(ctx, p.f, p.dir, "h")
			must(p, err)
		})
		must(p, p.n.Unlink(ctx, p.dir, "f"))
		saved, err := p.n.StatVersion(ctx, "box", "d/f", version)
		if must(p, err); saved.Inode.ID == p.f {
			p.Error("the version is the file that has another key")
		}
	})
}

// A bucket without versions refuses that link too.
func TestLinkByKeyDoesNotNameASourceThatHasBecomeAVersion(t *testing.T) {
	withVersionsApart(t, func(p arrangement) {
		beforeEntry(p.n, func(c *namespace.Command) bool { return c.LinkHere != nil }, func() { mustPut(p.T, p.n, "d/f", []byte("new")) })
		assert.Kind(p.T, p.n.LinkObject(p.Context(), "box", "d/f", "box", "d/h"), object.KindStale)
		p.want("f new, " + arranged)
	})
}

func TestLateStepOfARenameLeavesAVersionAsItIs(t *testing.T) {
	for how, isLate := range map[string]func(*namespace.Command) bool{
		"together":   func(c *namespace.Command) bool { return c.Finish != nil },
		"file apart": func(c *namespace.Command) bool { return c.SetAttr != nil && c.SetAttr.Renamed },
	} {
		t.Run(how, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := versionedNode(t), t.Context()
				p, to := arrange(t, n, how, "d"), dirIn(t, n, boxRoot(t, n), "e", 2)
				source := "f"
				if how == "together" { // no SaveFile makes others wait for the rename of a temporary name
					source = "temporary"
					newFile(t, n, p.dir, source, "text")
				}
				var saved Object
				var version string
				beforeEntry(n, isLate, func() {
					version = currentVersion(t, n, "e/h")
					mustPut(t, n, "e/h", []byte("new"))
					var err error
					saved, err = n.StatVersion(ctx, "box", "e/h", version)
					must(t, err)
					time.Sleep(time.Second)
				})
				must(t, n.Rename(ctx, p.dir, source, to, "h", RenameFlags{}))
				now, err := n.StatVersion(ctx, "box", "e/h", version)
				if must(t, err); now.Inode.LastModified() != saved.Inode.LastModified() {
					t.Errorf("the version's Last-Modified has moved by %v", time.Duration(now.Inode.LastModified()-saved.Inode.LastModified()))
				}
			})
		})
	}
}

func TestRenameOfATemporaryNameSavesAFileThatHasReplacedIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		p := arrange(t, n, "together", "d")
		apart := dirIn(t, n, boxRoot(t, n), "apart", 2)
		newFile(t, n, apart, "t", "first")
		must(t, n.Rename(ctx, apart, "t", p.dir, "t", RenameFlags{}))
		beforeEntry(n, changesName, func() { mustPut(t, n, "d/t", []byte("late")) })
		must(t, n.Rename(ctx, p.dir, "t", p.dir, "u", RenameFlags{}))
		p.want(arranged + ", t!, t late, t first, u late")
	})
}

// linkAgain leaves a version of f under the free key h, so that another link there needs a new version ID.
func (p arrangement) linkAgain(before func()) error {
	_, err := p.n.Link(p.Context(), p.f, p.dir, "h")
	must(p, errors.Join(err, p.n.Unlink(p.Context(), p.dir, "h")))
	before()
	_, err = p.n.Link(p.Context(), p.f, p.dir, "h")
	return err
}

func TestRefusedLinkOfAVersionLeavesItsID(t *testing.T) {
	withVersionsApart(t, func(p arrangement) {
		version := currentVersion(p.T, p.n, "d/f")
		assert.Kind(p.T, p.linkAgain(p.mark), object.KindStale)
		must(p, p.purge(p.Context(), p.versionID(0)))
		if now := currentVersion(p.T, p.n, "d/f"); now != version {
			p.Errorf("the version %s has returned as %s", version, now)
		}
	})
}

func TestLinkLeavesTheIDOfAFileThatIsLockedMeanwhile(t *testing.T) {
	withVersionsApart(t, func(p arrangement) {
		must(p, p.n.SetLocks(p.Context(), "box", Retention{}))
		version := currentVersion(p.T, p.n, "d/f")
		must(p, p.linkAgain(func() {
			beforeEntry(p.n, func(c *namespace.Command) bool { return c.SetAttr != nil }, func() {
				must(p, p.n.RelockVersion(p.Context(), "box", "d/f", version, nil, new(true)))
			})
		}))
		if now := currentVersion(p.T, p.n, "d/f"); now != version {
			p.Errorf("the locked version %s has become %s", version, now)
		}
	})
}
