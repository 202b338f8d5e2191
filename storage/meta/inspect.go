package meta

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
)

// This file looks for damage before Badger opens a database. Badger would panic over some, delete
// the tables that a damaged manifest omits, and compact the others at once.

// verifyAtOpen is the size of the tables, in bytes, up to which every start verifies all blocks.
const verifyAtOpen = 256 << 20

// inspect records the damage of a closed database in h. An error means that it cannot tell.
func (d *directory) inspect(h *health) error {
	if err := d.inspectMarker(h); err != nil {
		return err
	}
	sizes, err := d.tableSizes()
	if err != nil {
		return err
	}
	listed, err := d.listedTables()
	switch {
	case errors.Is(err, fs.ErrNotExist) && len(sizes) == 0:
		return nil // a new database
	case isEnvironmental(err):
		return err
	case err != nil:
		_ = h.noteFatal(err)
		return nil
	}
	var total int64
	for id := range listed {
		total += sizes[id]
	}
	if omitted := newerThanListed(sizes, listed); d.clean && omitted != nil { // only a crash leaves such a table
		_ = h.noteFatal(fmt.Errorf("%s has lost its end: it omits table %d", d.manifest(), omitted[0]))
	}
	_, err = os.Stat(d.inData(suspectName))
	whole := total <= verifyAtOpen || err == nil
	for id := range listed {
		if err := inspectTable(h, table.NewFilename(id, d.data()), whole); err != nil {
			return err
		}
	}
	if text, err := os.ReadFile(d.inData(misreadName)); err == nil {
		_ = h.noteFlaw(fmt.Errorf("%s (noted in %s)", strings.TrimSpace(string(text)), d.inData(misreadName)))
	}
	switch {
	case h.damage() != nil:
	case whole:
		d.clearSuspicion()
	case !d.clean: // a bad sector kills a compaction's process, and would kill the next one too
		d.suspect()
	}
	return nil
}

// inspectTable verifies what Badger reads to open a table, and with whole all of it.
func inspectTable(h *health, name string, whole bool) error {
	note, err := h.noteFatal, verifyFile(context.Background(), name, verifyEnd)
	if err == nil && whole && h.damage() == nil {
		note, err = h.noteFlaw, verifyFile(context.Background(), name, verifyTable)
	}
	if err == nil || isEnvironmental(err) {
		return err
	}
	_ = note(fmt.Errorf("%s: %w", name, err))
	return nil
}

// inspectMarker reads the file in which releases up to 0.4.0 record that a compaction has lost keys.
func (d *directory) inspectMarker(h *health) error {
	text, err := d.readFile(OpDamage, damageName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && d.number == 0 && string(text) != rebuildNotice {
		_ = h.noteFatal(fmt.Errorf("%s (noted in %s)", strings.TrimSpace(string(text)), d.name(damageName)))
	}
	return err
}

// tableSizes returns the size of each table's file, by ID.
func (d *directory) tableSizes() (map[uint64]int64, error) {
	entries, err := os.ReadDir(d.data())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	sizes := map[uint64]int64{}
	for _, e := range entries {
		if id, ok := table.ParseFileID(e.Name()); ok {
			if info, err := e.Info(); err == nil {
				sizes[id] = info.Size()
			}
		}
	}
	return sizes, err
}

// suspect makes the next start verify every block.
func (d *directory) suspect() { d.mark(suspectName, "the next start verifies all tables\n") }

// mark leaves a marker for the next start. If the disk takes none, a read or the scrub must find the
// damage again.
func (d *directory) mark(name, text string) {
	_ = d.writeFile(OpDamage, filepath.Join(d.dataName(), name), text)
}

// clearSuspicion undoes suspect. A marker that stays costs the next start some time.
func (d *directory) clearSuspicion() { _ = os.Remove(d.inData(suspectName)) }

// dropUnused removes the files of Badger's that hold nothing here, so that damage to them is harmless.
// Badger creates them again.
func (d *directory) dropUnused() error {
	entries, err := os.ReadDir(d.data())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		name := e.Name()
		if !e.IsDir() && (name == badger.KeyRegistryFileName || name == "DISCARD" || filepath.Ext(name) == ".vlog") {
			err = errors.Join(err, os.Remove(d.inData(name)))
		}
	}
	return err
}
