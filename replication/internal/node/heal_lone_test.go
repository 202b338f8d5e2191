package node_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestLoneNodeStartsOnDamageAndRecoversWithTheFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenNode(t, NewConfig(t))
		files := putInline(t, n)
		Must(t, n.Close())
		undo := files.flip(t, n)
		n = OpenNode(t, n.Config)
		awaitStuck(t, n, "no other node has a copy")
		WantContent(t, n, "d2/0", files["d2/0"])
		Must(t, n.Close())
		undo()
		n = OpenNode(t, n.Config)
		awaitHealed(t, n, 0)
		files.check(t, n)
	})
}

// changeByte writes to damagedKey, by an entry that has to read the old content.
func changeByte(t *testing.T, n *Node) func() error {
	file, err := n.Stat(t.Context(), "box", damagedKey)
	Must(t, err)
	return func() error {
		_, _, err := n.Write(t.Context(), file.Inode.ID, 0, strings.NewReader("x"), replication.WriteOptions{Size: 1})
		return err
	}
}

// checkSome checks that so many files can be read, and that none is wrong or reported as absent.
func (files inlineFiles) checkSome(t *testing.T, n *Node, atLeast int) {
	t.Helper()
	Eventually(t, "the intact files", func() error {
		var failures []error
		for key, want := range files {
			if r, err := n.OpenObject(t.Context(), "box", key); object.IsKind(err, object.KindNotFound) {
				t.Fatal(err)
			} else if err != nil {
				failures = append(failures, err)
			} else {
				r.Close()
				WantContent(t, n, key, want)
			}
		}
		if len(files)-len(failures) < atLeast {
			return fmt.Errorf("%d files fail: %w", len(failures), failures[0])
		}
		return nil
	})
}

func TestLoneNodeServesAfterAChangeHasFoundDamage(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenNode(t, NewConfig(t))
		files := putInline(t, n)
		change, undo := changeByte(t, n), files.flip(t, n)
		if err := change(); err == nil || !strings.Contains(err.Error(), "applying") {
			t.Fatalf("the entry has not found the damage: %v", err)
		}
		for range 2 {
			awaitStuck(t, n, "no other node has a copy")
			files.checkSome(t, n, len(files)-3)
			Must(t, n.Close())
			n = OpenNode(t, n.Config)
		}
		Must(t, n.Close())
		undo()
		n = OpenNode(t, n.Config)
		awaitHealed(t, n, 0)
		files.check(t, n)
		WantSound(t, n)
	})
}

// crashCopy returns a node's configuration on a copy of its files, as a crash would leave them.
func crashCopy(t *testing.T, n *Node) Config {
	cfg := n.Config
	cfg.MetadataPath, cfg.StoragePaths = t.TempDir(), []string{t.TempDir()}
	Must(t, errors.Join(os.CopyFS(cfg.MetadataPath, os.DirFS(n.Config.MetadataPath)), os.CopyFS(cfg.StoragePaths[0], os.DirFS(n.Config.StoragePaths[0]))))
	Must(t, n.Close())
	return cfg
}

func TestLoneNodeKeepsAnAcknowledgedEntryThatItCannotReplay(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenNode(t, NewConfig(t))
		files := putInline(t, n)
		Must(t, n.Parts.Meta.Flush(t.Context()))
		Must(t, changeByte(t, n)())
		n.Config = crashCopy(t, n)
		undo := files.flip(t, n)
		files[damagedKey][0] = 'x'
		for range 2 {
			n = OpenNode(t, n.Config)
			awaitStuck(t, n, "no other node has a copy")
			files.checkSome(t, n, 0)
			Must(t, n.Close())
		}
		undo()
		files.check(t, OpenNode(t, n.Config))
	})
}

func TestLoneNodeKeepsTheTablesThatItsManifestOmits(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenNode(t, NewConfig(t))
		putInline(t, n)
		Must(t, n.Parts.Meta.Flush(t.Context()))
		for _, p := range n.Parts.Coord.Partitions() {
			Must(t, p.Local().Group.Truncate())
		}
		n.Config = crashCopy(t, n)
		manifest, tables := inStores(t, n, "MANIFEST")[0], tablesOf(t, n)
		intact, err := os.ReadFile(manifest)
		Must(t, errors.Join(err, os.Truncate(manifest, 20)))
		for range 2 {
			wantRefusal(t, n.Config, "the metadata was lost")
		}
		for _, name := range tables {
			Must(t, os.Rename(name+".unlisted", name))
		}
		unfinished := filepath.Join(filepath.Dir(manifest), "000099.sst")
		Must(t, errors.Join(os.WriteFile(manifest, intact, 0o600), os.WriteFile(unfinished, []byte("half"), 0o600)))
		Must(t, os.RemoveAll(filepath.Join(n.Config.MetadataPath, "badger", "CLEAN")))
		WantSound(t, OpenNode(t, n.Config))
		if left := inStores(t, n, "000099*"); left != nil {
			t.Errorf("the start leaves %q", left)
		}
	})
}
