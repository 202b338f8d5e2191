package fs

import (
	iofs "io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// This file serves Options.Export. See "Exports" in DESIGN.md.

// checkExportEvery is how often an export checks the machine's settings. The NFS server starts after it.
const checkExportEvery = 5 * time.Second

// commitsFor reports whether a thread may be the kernel's NFS server, whose changes must be durable when
// they return.
func (f *filesystem) commitsFor(thread uint32) bool {
	return f.opts.Export && !procfs.IsProgram(thread)
}

// isServer reports whether a thread is known to be the kernel's, and so on an export its NFS server.
func (f *filesystem) isServer(thread uint32) bool {
	return f.commitsFor(thread) && procfs.Visible(thread)
}

// breaksLeases reports whether the changes of other clients break the kernel's leases. A snapshot has none.
func (f *filesystem) breaksLeases() bool { return f.opts.Export && f.client.Snapshot == nil }

// ExportWarnings returns a sentence for each setting of this machine that harms the NFS clients of a mount
// with Export, and that the mount cannot change. The mount also logs each when it appears.
func (o Options) ExportWarnings() []string { return o.exportWarnings(os.DirFS("/proc")) }

func (o Options) exportWarnings(proc iofs.FS) (warnings []string) {
	if !o.Export {
		return nil
	}
	has := func(file, word string) bool {
		text, _ := iofs.ReadFile(proc, file) // a file that is missing has no word
		return slices.Contains(strings.Fields(string(text)), word)
	}
	if has("fs/nfsd/versions", "+3") && !has("fs/nfsd/threads", "0") && !o.LocalLocks {
		warnings = append(warnings, "the NFS server offers NFS 3, whose locks the kernel cannot pass to the cluster, so they fail with ENOLCK; "+
			"use NFS 4, or mount with --local-locks if no other machine locks these files")
	}
	return warnings
}

// watchExport logs ExportWarnings until the mount ends.
func (f *filesystem) watchExport() {
	for logged := []string(nil); f.opts.Export; {
		warnings := f.opts.ExportWarnings()
		for _, warning := range warnings {
			if !slices.Contains(logged, warning) {
				f.opts.Logger.Warn(warning)
			}
		}
		if logged = warnings; wait.Sleep(f.client.Ops.Context, checkExportEvery) != nil {
			return
		}
	}
}
