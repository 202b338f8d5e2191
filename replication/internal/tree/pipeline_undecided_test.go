package tree_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These tests let a change meet a save that is undecided or overtaken.

// The loser of a race prepares its transaction on a file that is a version by then, and aborts it.
func TestAbortedChangeLeavesAVersionProtected(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx := t.Context()
		for name, change := range map[string]func(p Arrangement, key, version string) error{
			"put": func(_ Arrangement, key, _ string) error {
				_, err := n.Put(ctx, "box", key, strings.NewReader("loser"), replication.PutOptions{Size: 5})
				return err
			},
			"unlink": func(p Arrangement, _, _ string) error { return n.Unlink(ctx, p.Dir, "f") },
			"rename": func(p Arrangement, _, _ string) error {
				return n.Rename(ctx, p.Dir, "f", p.Dir, "h", replication.RenameFlags{})
			},
			"rename over": func(p Arrangement, _, _ string) error {
				return n.Rename(ctx, p.Dir, "g", p.Dir, "f", replication.RenameFlags{})
			},
			"purge": func(_ Arrangement, key, version string) error {
				_, err := n.DeleteVersion(ctx, "box", key, version)
				return err
			},
		} {
			if how == "together" && name == "put" { // its entry saves whichever version it finds
				continue
			}
			p, key := Arrange(t, n, how, name), name+"/f"
			version := currentVersion(t, n, key)
			const planning, overtaking, lost, aborted = 0, 1, 2, 3
			var phase atomic.Int32
			WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
				switch begins := c.Prepare != nil && c.Prepare.Tx == (namespace.TxID{}) || c.Batch != nil; {
				case begins && phase.CompareAndSwap(planning, overtaking):
					MustPut(t, n, key, []byte("winner"))
					phase.Store(lost)
				case begins && phase.CompareAndSwap(lost, aborted):
					Must(t, p.Write(ctx, 0, "x"))
					if got := p.History(); !strings.HasPrefix(got, "f winner, f f, ") {
						t.Errorf("%s: the versions are %s", name, got)
					}
				}
				return propose()
			})
			if Must(t, change(p, key, version)); phase.Load() != aborted {
				t.Errorf("%s has made no second attempt", name)
			}
		}
	})
}

// withVersionsApart runs a test in which every save is a transaction.
func withVersionsApart(t *testing.T, test func(p Arrangement)) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		test(Arrange(t, n, "versions apart", "d"))
		ResolveAll(t, n)
		WantSound(t, n)
	})
}

func TestMountRetentionDoesNotRelyOnAnUndecidedCopy(t *testing.T) {
	withVersionsApart(t, func(p Arrangement) {
		retainMounts(p.T, p.Node)
		p.BeforeDecision(func() { Must(p, p.Write(ClientSession(p.T)(), 0, "q")) })
		Must(p, p.Write(ClientSession(p.T)(), 0, "x"))
		p.Want("f x, f q, " + Arranged)
	})
}

func TestCopyHasTheMetadataThatWasSetBeforeItsDecision(t *testing.T) {
	withVersionsApart(t, func(p Arrangement) {
		ctx, version := p.Context(), currentVersion(p.T, p.Node, "d/f")
		Must(p, p.Node.LinkObject(ctx, "box", "d/f", "box", "other"))
		p.BeforeDecision(func() {
			_, err := p.Node.SetAttr(ctx, p.F, replication.SetAttr{ContentType: new("a/b")})
			Must(p, err)
		})
		Must(p, p.Node.Unlink(ctx, p.Dir, "f"))
		saved, err := p.Node.StatVersion(ctx, "box", "d/f", version)
		if Must(p, err); saved.Inode.ContentType != "a/b" {
			p.Errorf("the version has the content type %q", saved.Inode.ContentType)
		}
	})
}

func TestLinkDuringASaveIsNoNameOfTheVersion(t *testing.T) {
	withVersionsApart(t, func(p Arrangement) {
		ctx, version := p.Context(), currentVersion(p.T, p.Node, "d/f")
		p.BeforeDecision(func() {
			_, err := p.Node.Link(ctx, p.F, p.Dir, "h")
			Must(p, err)
		})
		Must(p, p.Node.Unlink(ctx, p.Dir, "f"))
		saved, err := p.Node.StatVersion(ctx, "box", "d/f", version)
		if Must(p, err); saved.Inode.ID == p.F {
			p.Error("the version is the file that has another key")
		}
	})
}

// A bucket without versions refuses that link too.
func TestLinkByKeyDoesNotNameASourceThatHasBecomeAVersion(t *testing.T) {
	withVersionsApart(t, func(p Arrangement) {
		BeforeEntry(p.Node, func(c *namespace.Command) bool { return c.LinkHere != nil }, func() { MustPut(p.T, p.Node, "d/f", []byte("new")) })
		assert.Kind(p.T, p.Node.LinkObject(p.Context(), "box", "d/f", "box", "d/h"), object.KindStale)
		p.Want("f new, " + Arranged)
	})
}

func TestLateStepOfARenameLeavesAVersionAsItIs(t *testing.T) {
	for how, isLate := range map[string]func(*namespace.Command) bool{
		"together":   func(c *namespace.Command) bool { return c.Finish != nil },
		"file apart": func(c *namespace.Command) bool { return c.SetAttr != nil && c.SetAttr.Renamed },
	} {
		t.Run(how, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := VersionedNode(t), t.Context()
				p, to := Arrange(t, n, how, "d"), DirIn(t, n, BoxRoot(t, n), "e", 2)
				source := "f"
				if how == "together" { // no SaveFile makes others wait for the rename of a temporary name
					source = "temporary"
					NewFile(t, n, p.Dir, source, "text")
				}
				var saved replication.Object
				var version string
				BeforeEntry(n, isLate, func() {
					version = currentVersion(t, n, "e/h")
					MustPut(t, n, "e/h", []byte("new"))
					var err error
					saved, err = n.StatVersion(ctx, "box", "e/h", version)
					Must(t, err)
					time.Sleep(time.Second)
				})
				Must(t, n.Rename(ctx, p.Dir, source, to, "h", replication.RenameFlags{}))
				now, err := n.StatVersion(ctx, "box", "e/h", version)
				if Must(t, err); now.Inode.LastModified() != saved.Inode.LastModified() {
					t.Errorf("the version's Last-Modified has moved by %v", time.Duration(now.Inode.LastModified()-saved.Inode.LastModified()))
				}
			})
		})
	}
}

func TestRenameOfATemporaryNameSavesAFileThatHasReplacedIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		p := Arrange(t, n, "together", "d")
		apart := DirIn(t, n, BoxRoot(t, n), "apart", 2)
		NewFile(t, n, apart, "t", "first")
		Must(t, n.Rename(ctx, apart, "t", p.Dir, "t", replication.RenameFlags{}))
		BeforeEntry(n, ChangesName, func() { MustPut(t, n, "d/t", []byte("late")) })
		Must(t, n.Rename(ctx, p.Dir, "t", p.Dir, "u", replication.RenameFlags{}))
		p.Want(Arranged + ", t!, t late, t first, u late")
	})
}

func TestRefusedLinkOfAVersionLeavesItsID(t *testing.T) {
	withVersionsApart(t, func(p Arrangement) {
		version := currentVersion(p.T, p.Node, "d/f")
		assert.Kind(p.T, p.LinkAgain(p.Mark), object.KindStale)
		Must(p, p.Purge(p.Context(), p.VersionID(0)))
		if now := currentVersion(p.T, p.Node, "d/f"); now != version {
			p.Errorf("the version %s has returned as %s", version, now)
		}
	})
}

func TestLinkLeavesTheIDOfAFileThatIsLockedMeanwhile(t *testing.T) {
	withVersionsApart(t, func(p Arrangement) {
		Must(p, p.Node.SetLocks(p.Context(), "box", replication.Retention{}))
		version := currentVersion(p.T, p.Node, "d/f")
		Must(p, p.LinkAgain(func() {
			BeforeEntry(p.Node, func(c *namespace.Command) bool { return c.SetAttr != nil }, func() {
				Must(p, p.Node.RelockVersion(p.Context(), "box", "d/f", version, nil, new(true)))
			})
		}))
		if now := currentVersion(p.T, p.Node, "d/f"); now != version {
			p.Errorf("the locked version %s has become %s", version, now)
		}
	})
}
