package sim

import (
	"io"
	"math/rand"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestOnlyAPowerCutLosesUnsyncedWrites(t *testing.T) {
	Run(t, func(t *testing.T) {
		outcomes := map[string]bool{}
		for seed := range int64(20) {
			d, process := NewDisk(t), Net(t).Local.NewProcess()
			name := filepath.Join(d.Dir, "file")
			content := func() string {
				f, err := d.Mount(process).OpenFile(opSetup, name, os.O_RDONLY, 0)
				must(t, err)
				b, err := io.ReadAll(f)
				must(t, err)
				return string(b)
			}
			f, err := d.Mount(process).OpenFile(opSetup, name, os.O_CREATE|os.O_WRONLY, 0o600)
			must(t, err)
			write := func(text string) error { _, err := io.WriteString(f, text); return err }
			must(t, write("a"))
			must(t, f.Sync(opSetup))
			must(t, d.Mount(process).SyncDir(opSetup, d.Dir))
			must(t, write("b"))
			d.SetFull(true)
			wantError(t, write("c"), syscall.ENOSPC)
			d.SetFull(false)

			release := d.Crash(nil)
			must(t, write("d")) // of a process that is gone
			release()
			if got := content(); got != "ab" {
				t.Fatalf("after a kill the file has %q", got)
			}
			d.Crash(rand.New(rand.NewSource(seed)))()
			outcomes[content()] = true
		}
		if delete(outcomes, "a\x00"); len(outcomes) != 2 || !outcomes["a"] || !outcomes["ab"] {
			t.Errorf("after power cuts the file has %v", outcomes)
		}
	})
}
