package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// pageOp reads or writes the page at an offset, with a buffer that holds noise at first.
type pageOp func(f *os.File, buf []byte, at int64) error

// pageRate applies do to scattered pages of the large file, and returns the pages per second. It
// ends early when every page has been visited: a second visit would hit a cache.
func (b *bench) pageRate(p *place, pages, size int64, clients int, d time.Duration, do pageOp) (float64, error) {
	const stride = 7919 // a prime, so that no page repeats and consecutive ones are far apart
	f, err := os.OpenFile(filepath.Join(p.dir, "big"), os.O_RDWR, 0)
	if err != nil {
		return 0, err
	}
	bufs := slices.Collect(slices.Chunk(noise(clients*int(size)), int(size)))
	rate, err := b.load(clients, d, func(w, i int) error {
		n := int64(i*clients + w)
		if n >= pages {
			return errExhausted
		}
		return do(f, bufs[w], n*stride%pages*size)
	})
	return rate, errors.Join(err, b.within(operationTime, f.Close))
}

func readPage(f *os.File, buf []byte, at int64) error {
	_, err := f.ReadAt(buf, at)
	return err
}

// writePage writes other noise than the page had.
func (b *bench) writePage(f *os.File, buf []byte, at int64) error {
	from := int64(len(b.in.content)-len(buf)) - at
	_, err := f.WriteAt(b.in.content[from:][:len(buf)], at)
	return errors.Join(err, f.Sync())
}

// amplificationLine counts the bytes that the busiest node writes to its disk for each byte of
// random 4 KiB writes. They add up to one and a half times the file, so that it is cleaned too.
func (b *bench) amplificationLine(syncEvery, mib int) line {
	name := fmt.Sprintf("mount: write amplification, %d MiB file, %d writes per fsync", mib, syncEvery)
	create := fmt.Sprintf(`rm -f "$1/overwritten"; head -c %dM /dev/urandom | dd of="$1/overwritten" bs=1M conv=fsync status=none`, mib)
	return line{row: row{name, bytesPerByte}, samples: 1, optional: true, on: isBuild, prepare: b.untimed(create),
		measure: func(t *target) (float64, error) {
			const cleanerRound = 15 * time.Second
			pages := mib << 20 / smallSize
			writes := pages * 3 / 2
			before, err := t.nodes.each((*harness.Node).WrittenBytes)
			if err == nil {
				err = b.within(time.Hour, func() error { return overwrite(filepath.Join(t.dir, "overwritten"), pages, writes, syncEvery) })
			}
			if err == nil && !b.short {
				err = b.sleep(cleanerRound)
			}
			after, readErr := t.nodes.each((*harness.Node).WrittenBytes)
			if err = errors.Join(err, readErr); err != nil {
				return 0, err
			}
			for i := range after {
				after[i] -= before[i]
			}
			return float64(slices.Max(after)) / float64(writes*smallSize), nil
		}}
}

// overwrite writes fresh noise to random pages of a file.
func overwrite(path string, pages, writes, syncEvery int) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	source, page := rand.NewChaCha8([32]byte{42}), make([]byte, smallSize)
	for i := 1; i <= writes && err == nil; i++ {
		_, _ = source.Read(page) // never fails
		if _, err = f.WriteAt(page, int64(source.Uint64()%uint64(pages))*smallSize); err == nil && i%syncEvery == 0 {
			err = f.Sync()
		}
	}
	return errors.Join(err, f.Close())
}
