package meta

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/dgraph-io/badger/v4"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// testedBadger is the version whose private fields and log lines this package was tested with. A
// program that embeds BucketDB may be built with another.
const (
	badgerModule = "github.com/dgraph-io/badger/v4"
	testedBadger = "v4.9.6"
)

// linkedBadger returns Badger's version in this binary, or "" if the build does not record it.
var linkedBadger = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, m := range info.Deps {
		if m.Path == badgerModule && m.Replace != nil {
			return m.Replace.Path + " " + m.Replace.Version
		} else if m.Path == badgerModule {
			return m.Version
		}
	}
	return ""
})

var probeLinkedBadger = sync.OnceValue(func() error {
	return errors.Join(errLayout, probeCompaction(&compactionProbe{}))
})

// checkBadger accepts the tested version. It warns of any other, and refuses it if probe fails.
func checkBadger(version string, probe func() error, log *slog.Logger) error {
	if version == testedBadger && errLayout == nil {
		return nil
	}
	if err := probe(); err != nil {
		return object.Errorf(object.KindVersion,
			"this program's Badger (%s) could lose metadata unnoticed: %w; build it with %s %s", version, err, badgerModule, testedBadger)
	}
	if version != "" {
		log.Warn("this program was built with an untested version of Badger", "version", version, "tested", testedBadger)
	}
	return nil
}

// probeCompaction compacts two keys in memory, and checks that Badger reports this in the way that
// the checks of compactions depend on.
func probeCompaction(p *compactionProbe) error {
	db, err := badger.Open(badger.DefaultOptions("").WithInMemory(true).WithLogger(p).WithCompactL0OnClose(true).
		WithMemTableSize(1 << 20).WithValueThreshold(1 << 10).WithBlockCacheSize(1 << 20).WithMetricsEnabled(false))
	if err != nil {
		return err
	}
	err = db.Update(func(txn *badger.Txn) error {
		return errors.Join(txn.Set([]byte("a"), nil), txn.Set([]byte("b"), nil))
	})
	if err = errors.Join(err, db.Close()); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.keys != 2:
		return fmt.Errorf("a compaction of 2 keys reported %d", p.keys)
	case !p.holdable:
		return errors.New("a compaction cannot be checked before its result is installed")
	}
	return nil
}

// compactionProbe is a Badger logger that records what a compaction reports.
type compactionProbe struct {
	ignore string // a line to overlook, for tests

	mu       sync.Mutex
	keys     uint64
	holdable bool
}

func (p *compactionProbe) Errorf(string, ...any)   {}
func (p *compactionProbe) Warningf(string, ...any) {}
func (p *compactionProbe) Infof(string, ...any)    {}

func (p *compactionProbe) Debugf(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch format {
	case p.ignore:
	case lineKeys:
		added, _ := args[1].(uint64)
		skipped, _ := args[2].(uint64)
		p.keys += added + skipped
	case lineStats:
		stack := make([]byte, 16<<10)
		p.holdable = strings.Contains(string(stack[:runtime.Stack(stack, false)]), reads)
	}
}
